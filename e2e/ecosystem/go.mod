module ecosystem

go 1.27.0

require (
	github.com/grafana/grafana-foundation-sdk/go v0.0.22
	github.com/yuin/gopher-lua v1.1.2
)
