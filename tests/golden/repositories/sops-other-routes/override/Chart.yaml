apiVersion: v2
name: override
version: 1.0.0
