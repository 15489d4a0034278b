apiVersion: v2
name: checkout
version: 2.3.0
appVersion: 6.7.0
