# Health checks for Argo CD, as a patch of its configuration:
#
#   kubectl --namespace argocd patch configmap argocd-cm --patch-file manifests/argocd-health.yaml
data:
  resource.customizations.health.klamm.io_Cluster: &health |
    local conditions = {}
    for _, condition in ipairs(obj.status and obj.status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function holds(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end
    local ready = conditions.Ready
    if ready == nil or obj.status.observedGeneration ~= obj.metadata.generation then
      return { status = "Progressing", message = "Waiting for the operator" }
    end
    local suspended = { Paused = true, Stopped = true, Hibernated = true, Fenced = true }
    local cause = conditions.Stalled or conditions.Reconciling or ready
    local status = "Progressing"
    if holds("Stalled") or cause.reason == "BrokerDown" or cause.reason == "ConsoleDown" then
      status = "Degraded"
    elseif suspended[ready.reason] then
      status = "Suspended"
    elseif holds("Ready") and not holds("Reconciling") then
      status = "Healthy"
    end
    local message = cause.reason or cause.type
    if cause.message ~= nil and cause.message ~= "" then
      message = message .. ": " .. cause.message
    end
    local critical = {VolumeAtRisk = "True", RecordsKept = "True"} -- generated: critical
    local warnings = {BrokerDegraded = "True", NamespaceUnwatched = "True", RackUnknown = "True", Restorable = "False", StorageDiffers = "True", TieredStorageReady = "False", Unreplicated = "True", VolumesUnprotected = "True", RecordsLost = "True", ConfigLeftover = "True"} -- generated: warnings
    for _, condition in ipairs(obj.status.conditions) do
      local is_critical = critical[condition.type] == condition.status
      if is_critical then
        status = "Degraded"
      end
      if is_critical or warnings[condition.type] == condition.status then
        message = message .. "; " .. condition.type .. ": " .. (condition.message or "")
      end
    end
    return { status = status, message = message }
  # Generated from the list of kinds:
  resource.customizations.health.klamm.io_Topic: *health
  resource.customizations.health.klamm.io_ConsumerGroup: *health
  resource.customizations.health.klamm.io_User: *health
  resource.customizations.health.klamm.io_Schema: *health
  resource.customizations.health.klamm.io_Mirror: *health
  resource.customizations.health.klamm.io_Connect: *health
  resource.customizations.health.klamm.io_Connector: *health
