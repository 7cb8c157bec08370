apiVersion: v2
name: nekoq
description: A NekoQ cluster with TLS and authentication
type: application
version: 0.7.0
appVersion: 0.7.0
