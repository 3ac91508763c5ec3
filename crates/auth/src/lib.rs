//! TLS, certificates and SASL mechanisms, for brokers and clients.
