---
apiVersion: v2
name: duramen
description: A durable, replicated key-value store that speaks Redis' protocol
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.25.0-0"
