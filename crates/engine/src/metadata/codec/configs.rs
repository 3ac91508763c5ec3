//! Encodes the resource that a configuration override belongs to.

use super::DecodeRecordError;
use super::primitives::{Reader, Writer};
use crate::metadata::record::Resource;

const RESOURCE_TOPIC: u8 = 0;
const RESOURCE_BROKER: u8 = 1;
const RESOURCE_ALL_BROKERS: u8 = 2;
const RESOURCE_GROUP: u8 = 3;
const RESOURCE_CLIENT_METRICS: u8 = 4;
const RESOURCE_GROUP_AUTHORS: u8 = 5;

impl Writer<'_> {
    pub(super) fn resource(&mut self, resource: &Resource) {
        match resource {
            Resource::Topic(name) => {
                self.u8(RESOURCE_TOPIC);
                self.string(name);
            }
            Resource::Broker(id) => {
                self.u8(RESOURCE_BROKER);
                self.i32(id.0);
            }
            Resource::AllBrokers => self.u8(RESOURCE_ALL_BROKERS),
            Resource::Group(id) => {
                self.u8(RESOURCE_GROUP);
                self.string(id);
            }
            Resource::ClientMetrics(name) => {
                self.u8(RESOURCE_CLIENT_METRICS);
                self.string(name);
            }
            Resource::GroupAuthors(id) => {
                self.u8(RESOURCE_GROUP_AUTHORS);
                self.string(id);
            }
        }
    }
}

impl Reader<'_> {
    pub(super) fn resource(&mut self) -> Result<Resource, DecodeRecordError> {
        match self.u8("resource")? {
            RESOURCE_TOPIC => self.string("resource").map(Resource::Topic),
            RESOURCE_BROKER => self.broker_id("resource").map(Resource::Broker),
            RESOURCE_ALL_BROKERS => Ok(Resource::AllBrokers),
            RESOURCE_GROUP => self.string("resource").map(Resource::Group),
            RESOURCE_CLIENT_METRICS => self.string("resource").map(Resource::ClientMetrics),
            RESOURCE_GROUP_AUTHORS => self.string("resource").map(Resource::GroupAuthors),
            _ => Err(DecodeRecordError::Invalid { field: "resource" }),
        }
    }
}
