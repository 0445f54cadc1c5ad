# The permissions of the service account in client.yaml. The user has no password and no Secret.
apiVersion: quorate.dev/v1alpha1
kind: BrokerUser
metadata:
  name: shop
spec:
  clusterRef:
    name: tokens
  userName: system:serviceaccount:default:shop
  acls:
    - resource: {type: topic, name: orders}
      operations: [Write]
