//! The codec, compared with other implementations. The tests share one executable, because each one costs a link.

mod hostile;
mod java;
mod kafka_protocol;
mod own;
