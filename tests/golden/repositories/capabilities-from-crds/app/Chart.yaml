apiVersion: v2
name: app
version: 1.0.0
dependencies: [{name: disabled, version: 1.0.0, condition: disabled.enabled}]
