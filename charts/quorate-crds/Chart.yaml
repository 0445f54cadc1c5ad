apiVersion: v2
name: quorate-crds
description: The custom resources of Quorate. Kept on uninstall, since deleting a definition deletes every cluster.
type: application
version: 0.7.0
appVersion: "0.7.0"
