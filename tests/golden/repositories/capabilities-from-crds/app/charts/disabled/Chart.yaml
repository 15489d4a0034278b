apiVersion: v2
name: disabled
version: 1.0.0
