//! The HorizontalPodAutoscaler. It targets the RelayCluster, because the operator would overwrite a
//! change to the Deployment.
use super::meta;
use crate::{ValidCluster, names::RELAY};
use k8s_openapi::api::autoscaling::v2::{
    ContainerResourceMetricSource, CrossVersionObjectReference, HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec,
    MetricSpec, MetricTarget,
};
use sealane_crd::{GROUP, VERSION};

pub(super) fn autoscaler(c: &ValidCluster) -> Option<HorizontalPodAutoscaler> {
    let a = c.spec().relay.autoscaling.as_ref()?;
    Some(HorizontalPodAutoscaler {
        metadata: meta(c, c.names().relay(), RELAY),
        spec: Some(HorizontalPodAutoscalerSpec {
            scale_target_ref: CrossVersionObjectReference {
                api_version: Some(format!("{GROUP}/{VERSION}")),
                kind: "RelayCluster".to_owned(),
                name: c.names().cluster().to_owned(),
            },
            min_replicas: Some(a.min_replicas.cast_signed()),
            max_replicas: a.max_replicas.cast_signed(),
            metrics: Some(vec![MetricSpec {
                // The utilization of a whole pod is unknown if a sidecar requests no CPU.
                type_: "ContainerResource".to_owned(),
                container_resource: Some(ContainerResourceMetricSource {
                    container: RELAY.to_owned(),
                    name: "cpu".to_owned(),
                    target: MetricTarget {
                        type_: "Utilization".to_owned(),
                        average_utilization: Some(a.target_cpu_percent.cast_signed()),
                        ..MetricTarget::default()
                    },
                }),
                ..MetricSpec::default()
            }]),
            behavior: None,
        }),
        status: None,
    })
}
