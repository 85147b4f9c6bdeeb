//! The Services of a RelayCluster.
use super::{meta, relay::listeners, selector_labels};
use crate::{
    ValidCluster,
    names::{CONSOLE, CONTROL, GRPC_PORT, RELAY},
    trace_log,
};
use k8s_openapi::{
    api::core::v1::{Service, ServicePort, ServiceSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};
use sealane_crd::{ClientAddress, Console, ExposeType, ServiceType, TracePublication};

pub(super) fn all(c: &ValidCluster) -> Vec<Service> {
    let mut all = vec![headless(c), client(c), smtp(c)];
    all.extend(trace_log::publication(c.spec()).map(|p| trace(c, p)));
    all.extend(c.spec().console.as_ref().map(|spec| console(c, spec)));
    all
}

/// Returns the spec that a public Service starts from, which has its IP families. The internal
/// Services need only the Kubernetes cluster's default family.
fn public_spec(c: &ValidCluster) -> ServiceSpec {
    let families = &c.spec().ip_families;
    let policy = match families.len() {
        0 => return ServiceSpec::default(),
        1 => "SingleStack",
        _ => "RequireDualStack",
    };
    ServiceSpec {
        ip_family_policy: Some(policy.to_owned()),
        ip_families: Some(families.iter().map(|f| f.as_str().to_owned()).collect()),
        ..ServiceSpec::default()
    }
}

fn grpc() -> ServicePort {
    ServicePort {
        name: Some("grpc".to_owned()),
        port: GRPC_PORT.into(),
        target_port: Some(IntOrString::String("grpc".to_owned())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}

/// Builds the headless Service that gives control-plane pods their DNS names. It includes unready
/// pods, because nodes must find each other to bootstrap before any is ready.
fn headless(c: &ValidCluster) -> Service {
    Service {
        metadata: meta(c, c.names().control(), CONTROL),
        spec: Some(ServiceSpec {
            type_: Some("ClusterIP".to_owned()),
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(selector_labels(c.names(), CONTROL)),
            ports: Some(vec![grpc()]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// Builds the Service through which the CLI reaches any ready control-plane node.
fn client(c: &ValidCluster) -> Service {
    Service {
        metadata: meta(c, c.names().control_client(), CONTROL),
        spec: Some(ServiceSpec {
            type_: Some("ClusterIP".to_owned()),
            selector: Some(selector_labels(c.names(), CONTROL)),
            ports: Some(vec![grpc()]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

fn smtp(c: &ValidCluster) -> Service {
    let r = &c.spec().relay;
    let x = &r.expose;
    let mut metadata = meta(c, c.names().smtp(), RELAY);
    metadata.annotations = (!x.annotations.is_empty()).then(|| x.annotations.clone());
    let balanced = x.type_ == ExposeType::LoadBalancer;
    let public = balanced || x.type_ == ExposeType::NodePort;
    // The PROXY protocol needs Local too. Relay nodes recognize the load balancer by its source
    // address, which Cluster would replace with that of a Kubernetes node.
    let policy = match x.client_address {
        ClientAddress::Local | ClientAddress::ProxyProtocol => "Local",
        ClientAddress::Lost => "Cluster",
    };
    let type_ = match x.type_ {
        ExposeType::LoadBalancer => "LoadBalancer",
        ExposeType::NodePort => "NodePort",
        // With host ports, the Service only serves clients inside the Kubernetes cluster.
        ExposeType::HostPort | ExposeType::ClusterIP => "ClusterIP",
    };
    let ranges = &x.load_balancer_source_ranges;
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(type_.to_owned()),
            selector: Some(selector_labels(c.names(), RELAY)),
            external_traffic_policy: public.then(|| policy.to_owned()),
            load_balancer_class: x.load_balancer_class.clone().filter(|_| balanced),
            load_balancer_source_ranges: (balanced && !ranges.is_empty()).then(|| ranges.clone()),
            ports: Some(
                listeners(r)
                    .into_iter()
                    .map(|l| ServicePort {
                        name: Some(l.port_name.to_owned()),
                        port: l.public_port.into(),
                        target_port: Some(IntOrString::String(l.port_name.to_owned())),
                        protocol: Some("TCP".to_owned()),
                        node_port: l.node_port.filter(|_| public).map(Into::into),
                        app_protocol: x.app_protocol.clone(),
                    })
                    .collect(),
            ),
            ..public_spec(c)
        }),
        status: None,
    }
}

/// Builds the Service through which anybody can read the trace log.
fn trace(c: &ValidCluster, p: &TracePublication) -> Service {
    let mut metadata = meta(c, c.names().trace(), CONTROL);
    metadata.annotations = (!p.annotations.is_empty()).then(|| p.annotations.clone());
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(p.service_type.as_str().to_owned()),
            selector: Some(selector_labels(c.names(), CONTROL)),
            ports: Some(vec![ServicePort {
                name: Some("https".to_owned()),
                port: 443,
                target_port: Some(IntOrString::String("trace".to_owned())),
                protocol: Some("TCP".to_owned()),
                ..ServicePort::default()
            }]),
            ..public_spec(c)
        }),
        status: None,
    }
}

/// Builds the console's Service, on the port of its URL.
fn console(c: &ValidCluster, spec: &Console) -> Service {
    let mut metadata = meta(c, c.names().console(), CONSOLE);
    metadata.annotations = (!spec.annotations.is_empty()).then(|| spec.annotations.clone());
    let balanced = spec.service_type == ServiceType::LoadBalancer;
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(spec.service_type.as_str().to_owned()),
            selector: Some(selector_labels(c.names(), CONSOLE)),
            // The console limits the connections of each client address, so it has to see them.
            external_traffic_policy: balanced.then(|| "Local".to_owned()),
            ports: Some(vec![ServicePort {
                name: Some("https".to_owned()),
                port: super::network::port_of(&spec.url).expect("the spec is validated").into(),
                target_port: Some(IntOrString::String("https".to_owned())),
                protocol: Some("TCP".to_owned()),
                app_protocol: Some("https".to_owned()),
                node_port: None,
            }]),
            ..public_spec(c)
        }),
        status: None,
    }
}
