//! The registration record of a service instance.

use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::uri_spec::{UriSpec, UriSpecPart};
use crate::common::random;

/// One instance of a service: its network address and an optional payload.
///
/// Serializes to the same JSON as Curator's `ServiceInstance`.
///
/// ```
/// use menagerie_recipes::discovery::ServiceInstance;
/// let spec = "{scheme}://{address}:{ssl-port}/".parse()?;
/// let instance = ServiceInstance::<()>::new("web").address("10.0.0.7").ssl_port(443).uri_spec(spec);
/// assert_eq!(instance.uri().as_deref(), Some("https://10.0.0.7:443/"));
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "T: Deserialize<'de>"))]
#[non_exhaustive]
pub struct ServiceInstance<T> {
    /// The name of the service.
    pub name: String,
    /// The ID of this instance, unique within the service. Defaults to a random UUID.
    pub id: String,
    /// The host name or IP address.
    pub address: Option<String>,
    /// The plaintext port. The JSON may quote the number. A negative number or an empty string is read as `None`.
    #[serde(default, deserialize_with = "deserialize_port")]
    pub port: Option<u16>,
    /// The TLS port. The JSON may quote the number. A negative number or an empty string is read as `None`.
    #[serde(default, deserialize_with = "deserialize_port")]
    pub ssl_port: Option<u16>,
    /// Application-defined data. With `()` as `T`, any payload is accepted and ignored.
    #[serde(default = "Option::default", deserialize_with = "deserialize_payload")]
    pub payload: Option<T>,
    /// The time at which this record was created, in milliseconds since the Unix epoch. 0 if the JSON omits it.
    #[serde(default, rename = "registrationTimeUTC")]
    pub registration_time_utc: i64,
    /// The lifetime of the registration.
    #[serde(default)]
    pub service_type: ServiceType,
    /// The template for the instance's URI.
    pub uri_spec: Option<UriSpec>,
    /// Whether resolvers may pick this instance.
    #[serde(default = "default_enabled", skip_serializing_if = "is_enabled")]
    pub enabled: bool,
}

/// The lifetime of a registration.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::discovery::{ServiceRegistry, ServiceInstance, ServiceType};
/// let instance = ServiceInstance::<()>::new("db").id("db-1").service_type(ServiceType::Permanent);
/// let registration = ServiceRegistry::at("/services").on(&client).register(instance).await?;
/// assert_eq!(client.exists("/services/db/db-1").await?.ok_or("not registered")?.ephemeral_owner, 0);
/// # drop(registration);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum ServiceType {
    /// An ephemeral znode, removed when the process's session ends.
    #[default]
    Dynamic,
    /// Curator's type for manually registered instances. This crate can resolve such instances but not register them.
    Static,
    /// A persistent znode, which survives the end of the session and a crash of the process. Unregistering or dropping
    /// the registration deletes it. So does a fatal error, such as the expiry of a client that is bound to one session.
    Permanent,
    /// Curator's type for ephemeral sequential znodes. This crate can resolve such instances but not register them.
    DynamicSequential,
}

impl<T> ServiceInstance<T> {
    /// Creates an instance of the service `name`, with a random ID and the current time as its registration time.
    pub fn new(name: impl Into<String>) -> Self {
        #[expect(clippy::disallowed_methods, reason = "the timestamp is informational; no logic depends on it")]
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        ServiceInstance {
            name: name.into(),
            id: random::guid().to_string(),
            address: None,
            port: None,
            ssl_port: None,
            payload: None,
            registration_time_utc: now.as_millis() as i64,
            service_type: ServiceType::default(),
            uri_spec: None,
            enabled: true,
        }
    }

    /// Sets the instance ID.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = id.into();
        self
    }

    /// Sets the host name or IP address.
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Sets the plaintext port.
    pub fn port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Sets the TLS port.
    pub fn ssl_port(mut self, port: u16) -> Self {
        self.ssl_port = Some(port);
        self
    }

    /// Sets the application-defined payload.
    pub fn payload(mut self, payload: T) -> Self {
        self.payload = Some(payload);
        self
    }

    /// Sets the lifetime of the registration.
    pub fn service_type(mut self, service_type: ServiceType) -> Self {
        self.service_type = service_type;
        self
    }

    /// Sets the template for the instance's URI.
    pub fn uri_spec(mut self, spec: UriSpec) -> Self {
        self.uri_spec = Some(spec);
        self
    }

    /// Returns the instance's URI, or `None` if it has no URI template.
    pub fn uri(&self) -> Option<String> {
        self.uri_spec.as_ref().map(|spec| spec.build(self))
    }
}

/// Deserializes a port. Curator accepts any integer, and Apache Druid registers a disabled port as -1. Curator also
/// accepts a string, which Node.js services register when they take the port from the environment.
fn deserialize_port<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u16>, D::Error> {
    let port = match serde_json::Value::deserialize(input)? {
        serde_json::Value::String(text) if text.is_empty() => None,
        serde_json::Value::String(text) => Some(text.parse::<i32>().map_err(D::Error::custom)?),
        other => Option::<i32>::deserialize(other).map_err(D::Error::custom)?,
    };
    let port = port.filter(|port| *port >= 0);
    port.map(u16::try_from).transpose().map_err(|_| D::Error::custom("the port is greater than 65535"))
}

/// Deserializes a payload. A type that holds no data, such as `()`, ignores a payload that does not match it.
fn deserialize_payload<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<Option<T>, D::Error> {
    if size_of::<T>() > 0 {
        return Option::deserialize(input);
    }
    Ok(Option::deserialize(serde_json::Value::deserialize(input)?).unwrap_or(None))
}

fn default_enabled() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes the field by reference")]
fn is_enabled(enabled: &bool) -> bool {
    *enabled
}

impl UriSpec {
    /// Builds the URI of `instance`. Unset and unknown fields expand to an empty string.
    pub fn build<T>(&self, instance: &ServiceInstance<T>) -> String {
        let field = |part: &UriSpecPart| if part.variable { value(&part.value, instance) } else { part.value.clone() };
        self.parts.iter().map(field).collect()
    }
}

fn value<T>(field: &str, instance: &ServiceInstance<T>) -> String {
    let number = |port: Option<u16>| port.map_or_default(|port| port.to_string());
    match field {
        "scheme" => if instance.ssl_port.is_some() { "https" } else { "http" }.to_owned(),
        "name" => instance.name.clone(),
        "id" => instance.id.clone(),
        "address" => instance.address.clone().unwrap_or_default(),
        "port" => number(instance.port),
        "ssl-port" => number(instance.ssl_port),
        "registration-time-utc" => instance.registration_time_utc.to_string(),
        "service-type" => match instance.service_type {
            ServiceType::Dynamic => "dynamic",
            ServiceType::Static => "static",
            ServiceType::Permanent => "permanent",
            ServiceType::DynamicSequential => "dynamic_sequential",
        }
        .to_owned(),
        "[" => "{".to_owned(),
        "]" => "}".to_owned(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// A serialized instance in the form shown by Curator's documentation and tests.
    const CURATOR_JSON: &str = concat!(
        r#"{"name":"test","id":"instance-1","address":"10.20.30.40","port":1234,"sslPort":null,"#,
        r#""payload":"a","registrationTimeUTC":1325129459728,"serviceType":"DYNAMIC","#,
        r#""uriSpec":{"parts":[{"value":"scheme","variable":true},{"value":"://","variable":false}]}}"#,
    );

    #[test]
    fn json_matches_curator_byte_for_byte() {
        let instance: ServiceInstance<String> = serde_json::from_str(CURATOR_JSON).unwrap();
        assert_eq!((instance.id.as_str(), instance.port, instance.ssl_port), ("instance-1", Some(1234), None));
        assert!(instance.enabled);
        assert_eq!(serde_json::to_string(&instance).unwrap(), CURATOR_JSON);
        let disabled = ServiceInstance { enabled: false, service_type: ServiceType::DynamicSequential, ..instance };
        let text = serde_json::to_string(&disabled).unwrap();
        assert!(
            text.ends_with(r#""enabled":false}"#) && text.contains(r#""serviceType":"DYNAMIC_SEQUENTIAL""#),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<ServiceInstance<String>>(&text).unwrap(), disabled);
    }

    /// Regression test: a record with the port -1 failed to decode, so resolvers never picked the instance.
    #[test]
    fn negative_port_is_read_as_no_port() {
        let decode = |ports: &str| {
            let text = CURATOR_JSON.replace(r#""port":1234,"sslPort":null"#, ports);
            serde_json::from_str::<ServiceInstance<String>>(&text).ok().map(|found| (found.port, found.ssl_port))
        };
        assert_eq!(decode(r#""port":80,"sslPort":-1"#), Some((Some(80), None)));
        assert_eq!(decode(r#""port":-1,"sslPort":443"#), Some((None, Some(443))));
        assert_eq!(decode(r#""port":65536"#), None);
    }

    /// Regression test: dubbo-go omits the registration time, so resolvers never picked its instances.
    #[test]
    fn missing_registration_time_is_read_as_zero() {
        let instance: ServiceInstance<()> = serde_json::from_str(r#"{"name":"a","id":"1","port":80}"#).unwrap();
        assert_eq!((instance.port, instance.registration_time_utc), (Some(80), 0));
    }

    /// Regression test: a record with a port in quotes, which Curator accepts, failed to decode.
    #[test]
    fn quoted_port_is_read_as_a_number() {
        for (port, expected) in [("80", Some(Some(80))), ("", Some(None)), ("http", None), ("65536", None)] {
            let text = CURATOR_JSON.replace("1234", &format!("{port:?}"));
            let instance = serde_json::from_str::<ServiceInstance<String>>(&text).ok();
            assert_eq!(instance.map(|instance| instance.port), expected, "{port}");
        }
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct TestServiceInstancePayload {
        weight: u32,
    }

    #[test]
    fn unknown_and_missing_json_fields_are_tolerated() {
        let text =
            r#"{"name":"a","id":"1","payload":{"@class":"com.example.P","weight":2},"registrationTimeUTC":0,"new":[]}"#;
        let instance: ServiceInstance<TestServiceInstancePayload> = serde_json::from_str(text).unwrap();
        assert_eq!(
            (instance.payload, instance.service_type),
            (Some(TestServiceInstancePayload { weight: 2 }), ServiceType::Dynamic)
        );
    }

    #[test]
    fn uri_template_fields_are_expanded() {
        let instance =
            ServiceInstance::<()>::new("web").id("i").address("host").port(80).service_type(ServiceType::Permanent);
        for (spec, expected) in [
            ("{scheme}://{address}:{port}/", "http://host:80/"),
            ("{name}/{ id }/{ssl-port}/{service-type}", "web/i//permanent"),
            ("{[}{unknown}{]}", "{}"),
            ("plain", "plain"),
            ("", ""),
        ] {
            assert_eq!(spec.parse::<UriSpec>().unwrap().build(&instance), expected, "{spec}");
        }
        let secure = instance.ssl_port(443);
        assert_eq!("{scheme}:{ssl-port}".parse::<UriSpec>().unwrap().build(&secure), "https:443");
    }
}
