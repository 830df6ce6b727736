//! TLS, SASL, Kerberos, session protection, console access, connection floods, file modes and the audit log.

mod audit;
mod certificate_expiry;
mod connection_floods;
mod console_access;
mod console_members;
mod file_modes;
mod joining;
mod kerberos;
mod login_attempts;
mod sasl;
mod session_ownership;
mod session_passwords;
mod tls_certificates;
mod tls_clients;
mod tls_java;
mod tls_members;
mod tls_tools;
