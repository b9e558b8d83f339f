apiVersion: v2
name: quorate
description: Nacos-compatible configuration and service discovery server
type: application
version: 0.9.0
appVersion: 0.9.0
# Required for persistentVolumeClaimRetentionPolicy, which keeps the volume claims.
kubeVersion: ">=1.27.0-0"
