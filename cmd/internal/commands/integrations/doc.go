// Package integrations has the commands that connect other programs to a cluster: the agent, the Kubernetes KMS plugin, the PKCS #11
// token, KMIP and Tang.
package integrations
