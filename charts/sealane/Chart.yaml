apiVersion: v2
name: sealane
description: A distributed secure mail relay, run by its operator. An accepted message is synced on a majority of volumes, and no hop is in the clear.
type: application
version: 0.5.0
appVersion: "0.5.0"
# Rules in the CRDs need the CEL functions of 1.31; the operator is built against the API of 1.34.
kubeVersion: ">=1.34.0-0"
keywords: [smtp, mail, relay, mta, operator]
annotations:
  licenses: Apache-2.0 OR MIT
