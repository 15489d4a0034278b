apiVersion: v2
name: drover-hub
description: The hub of a Drover fleet. It reads Git and streams each cluster's desired state to its spoke.
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
keywords: [gitops, fleet, multi-cluster]
