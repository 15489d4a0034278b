apiVersion: v2
name: inline
version: 1.0.0
