apiVersion: v2
name: conclave
description: A Conclave cluster, a distributed key vault
type: application
# Helm cannot read cmd/internal/process/version/VERSION, so a test keeps these two equal to it. A chart's version needs three parts.
version: 1.0.0-rc.3-dev
appVersion: "1.0.0-rc.3-dev"
kubeVersion: ">=1.29.0-0"
