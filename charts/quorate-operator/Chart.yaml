apiVersion: v2
name: quorate-operator
description: Runs Quorate broker clusters. Install quorate-crds first.
type: application
version: 0.7.0
appVersion: "0.7.0"
