//! Encodes ACLs, SCRAM credentials and quotas.

use std::sync::Arc;

use wire::acl::Acl;

use super::primitives::{Reader, Writer};
use super::{ACL, CREDENTIAL, DecodeRecordError, QUOTA};
use crate::security::{Credential, Entity, EntityName, QuotaKind, Rate, SecurityRecord};

impl Writer<'_> {
    pub(super) fn acl_fields(&mut self, acl: &Acl) {
        self.bytes(&[
            acl.resource_type as u8,
            acl.pattern_type as u8,
            acl.operation as u8,
            acl.permission as u8,
        ]);
        for text in [&acl.resource_name, &acl.principal, &acl.host] {
            self.string(text);
        }
    }

    pub(super) fn security(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::Acl(acl, is_present) => {
                self.header(ACL);
                self.acl_fields(acl);
                self.bool(*is_present);
            }
            SecurityRecord::Credential((user, mechanism), credential) => {
                self.header(CREDENTIAL);
                self.string(user);
                self.u8(mechanism.cast_unsigned());
                self.bool(credential.is_some());
                if let Some(credential) = credential {
                    self.i32(credential.iterations);
                    for bytes in [&credential.salt, &credential.stored_key, &credential.server_key]
                    {
                        self.len(bytes.len());
                        self.bytes(bytes);
                    }
                }
            }
            SecurityRecord::Quota(entity, kind, rate) => {
                self.header(QUOTA);
                for name in &entity.0 {
                    match name {
                        EntityName::Absent => self.u8(0),
                        EntityName::Default => self.u8(1),
                        EntityName::Named(name) => {
                            self.u8(2);
                            self.string(name);
                        }
                    }
                }
                self.u8(*kind as u8);
                self.bool(rate.is_some());
                if let Some(rate) = rate {
                    self.bytes(&rate.get().to_be_bytes());
                }
            }
        }
    }
}

impl Reader<'_> {
    pub(super) fn acl(&mut self) -> Result<SecurityRecord, DecodeRecordError> {
        Ok(SecurityRecord::Acl(self.acl_fields()?, self.bool("is present")?))
    }

    pub(super) fn acl_fields(&mut self) -> Result<Arc<Acl>, DecodeRecordError> {
        let codes = self.array("ACL")?.map(u8::cast_signed);
        let acl = Acl::from_parts(
            codes,
            [&self.string("resource")?, &self.string("principal")?, &self.string("host")?],
        );
        acl.map(Arc::new).ok_or(DecodeRecordError::Invalid { field: "ACL" })
    }

    pub(super) fn credential(&mut self) -> Result<SecurityRecord, DecodeRecordError> {
        let key = (self.string("user")?, self.u8("mechanism")?.cast_signed());
        if !self.bool("is present")? {
            return Ok(SecurityRecord::Credential(key, None));
        }
        let iterations = self.i32("iterations")?;
        let mut bytes =
            |field| self.len(1, field).and_then(|len| self.take(len, field)).map(<[u8]>::to_vec);
        let credential = Credential {
            iterations,
            salt: bytes("salt")?,
            stored_key: bytes("stored key")?,
            server_key: bytes("server key")?,
        };
        Ok(SecurityRecord::Credential(key, Some(Arc::new(credential))))
    }

    pub(super) fn quota(&mut self) -> Result<SecurityRecord, DecodeRecordError> {
        let invalid = |field| DecodeRecordError::Invalid { field };
        let mut name = || match self.u8("entity")? {
            0 => Ok(EntityName::Absent),
            1 => Ok(EntityName::Default),
            2 => self.string("entity").map(EntityName::Named),
            _ => Err(invalid("entity")),
        };
        let entity = Entity([name()?, name()?, name()?]);
        let kind = *QuotaKind::ALL.get(usize::from(self.u8("quota")?)).ok_or(invalid("quota"))?;
        let rate = match self.bool("is present")? {
            true => {
                Some(Rate::new(f64::from_be_bytes(self.array("rate")?)).ok_or(invalid("rate"))?)
            }
            false => None,
        };
        Ok(SecurityRecord::Quota(entity, kind, rate))
    }
}
