apiVersion: v2
name: direct
version: 1.0.0
