//! Tests of the reconcilers against a model of the brokers. They share one executable to save link
//! time.

mod groups;
mod model;
mod tenancy;
mod topics;
