apiVersion: v2
name: quorate-cluster
description: One BrokerCluster. Install quorate-crds and quorate-operator first.
type: application
version: 0.7.0
appVersion: "0.7.0"
