//! Encodes broker registrations, degradations and scaling.

use config::Listener;
use wire::private::Scaling;
use wire::private::health::DegradedReason;

use super::primitives::{Reader, Writer};
use super::{DEGRADED, DecodeRecordError, REGISTER_BROKER, REGISTER_BROKER_VERSION, SCALING};
use crate::ids::BrokerId;
use crate::metadata::features::SupportedFeature;
use crate::metadata::image::{Broker, Degradation};

impl Writer<'_> {
    pub(super) fn register_broker(&mut self, id: BrokerId, broker: &Broker) {
        // Use version 2 only when it is needed, so that older builds can read the record.
        let version = REGISTER_BROKER_VERSION - u8::from(!broker.is_controller_only);
        self.bytes(&[REGISTER_BROKER, version]);
        self.i32(id.0);
        self.i64(broker.epoch);
        self.bytes(&broker.incarnation.0);
        self.bytes(&broker.directory.0);
        self.len(broker.listeners.len());
        for listener in &broker.listeners {
            self.string(&listener.name);
            self.string(&listener.host);
            self.bytes(&listener.port.to_be_bytes());
        }
        self.optional_string(broker.rack.as_deref());
        self.bool(broker.fenced);
        self.bool(broker.in_controlled_shutdown);
        self.bool(broker.cordoned);
        self.len(broker.features.len());
        for SupportedFeature { name, min, max } in &broker.features {
            self.string(name);
            self.bytes(&min.to_be_bytes());
            self.bytes(&max.to_be_bytes());
        }
        if broker.is_controller_only {
            self.bool(true);
        }
    }

    pub(super) fn scaling(&mut self, id: BrokerId, scaling: Option<Scaling>) {
        self.header(SCALING);
        self.i32(id.0);
        self.optional_string(scaling.map(Scaling::name));
    }

    pub(super) fn degraded(&mut self, id: BrokerId, degradation: Option<Degradation>) {
        self.header(DEGRADED);
        self.i32(id.0);
        self.optional_string(degradation.map(|it| it.reason.name()));
        if let Some(degradation) = degradation {
            self.u8(degradation.relapses);
        }
    }
}

impl Reader<'_> {
    pub(super) fn scaling(&mut self) -> Result<Option<Scaling>, DecodeRecordError> {
        let Some(name) = self.optional_string("scaling")? else { return Ok(None) };
        Scaling::parse(&name).map(Some).ok_or(DecodeRecordError::Invalid { field: "scaling" })
    }

    pub(super) fn degradation(&mut self) -> Result<Option<Degradation>, DecodeRecordError> {
        let Some(reason) = self.optional_string("reason")? else { return Ok(None) };
        let reason =
            DegradedReason::parse(&reason).ok_or(DecodeRecordError::Invalid { field: "reason" })?;
        Ok(Some(Degradation { reason, relapses: self.u8("relapses")? }))
    }

    pub(super) fn broker(&mut self, version: u8) -> Result<Broker, DecodeRecordError> {
        let epoch = self.i64("epoch")?;
        let incarnation = self.uuid("incarnation")?;
        let directory = self.uuid("directory")?;
        // The smallest listener is two empty strings and a port.
        let listeners = self.len(10, "listeners")?;
        let listeners = (0..listeners)
            .map(|_| {
                Ok(Listener {
                    name: self.string("listener")?.to_string(),
                    host: self.string("host")?.to_string(),
                    port: self.array("port").map(u16::from_be_bytes)?,
                })
            })
            .collect::<Result<_, _>>()?;
        let rack = self.optional_string("rack")?;
        Ok(Broker {
            epoch,
            incarnation,
            directory,
            listeners,
            rack,
            fenced: self.bool("fenced")?,
            in_controlled_shutdown: self.bool("in controlled shutdown")?,
            cordoned: self.bool("cordoned")?,
            features: if version > 0 { self.features()? } else { Vec::new() },
            is_controller_only: version > 1 && self.bool("is a controller only")?,
        })
    }

    fn features(&mut self) -> Result<Vec<SupportedFeature>, DecodeRecordError> {
        // The smallest feature is an empty name and two levels.
        let features = self.len(8, "features")?;
        let features = (0..features).map(|_| {
            Ok(SupportedFeature {
                name: self.string("feature")?,
                min: self.i16("min level")?,
                max: self.i16("max level")?,
            })
        });
        features.collect()
    }
}
