//! TLS, SASL, Kerberos and the audit log.

mod audit;
mod kerberos;
mod sasl;
mod tls_certificates;
mod tls_clients;
mod tls_java;
mod tls_members;
mod tls_tools;
