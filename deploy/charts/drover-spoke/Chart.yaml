apiVersion: v2
name: drover-spoke
description: The Drover spoke, which reconciles one cluster with the bundles that its hub assigns
type: application
version: 0.6.0
appVersion: 0.6.0
