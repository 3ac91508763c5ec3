//! Tests of the simulator itself. They share one executable, because each one links the broker.

mod determinism;
mod toy_system;
