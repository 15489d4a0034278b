# Healthy: issued certificate
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 2}
spec: {secretName: shop-tls, dnsNames: [shop.example.com], issuerRef: {kind: ClusterIssuer, name: letsencrypt}}
status:
  conditions:
  - {type: Ready, status: "True", reason: Ready, message: Certificate is up to date and has not expired, observedGeneration: 2, lastTransitionTime: "2025-03-01T10:00:00Z"}
  notAfter: "2025-05-30T09:00:00Z"
  renewalTime: "2025-04-30T09:00:00Z"
---
# Healthy: valid certificate whose renewal waits for its issuer
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Ready, status: "True", reason: Ready, observedGeneration: 1}
  - {type: Issuing, status: "True", reason: Renewing, observedGeneration: 1}
---
# Progressing: new certificate before its issuance starts
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 1}
status:
  conditions: [{type: Ready, status: "False", reason: DoesNotExist, observedGeneration: 1}]
---
# Progressing: certificate with a misspelt issuer
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 2}
spec: {issuerRef: {name: letsencrpyt}}
status:
  conditions:
  - {type: Ready, status: "False", reason: IncorrectIssuer, observedGeneration: 2}
  - {type: Issuing, status: "True", reason: IncorrectIssuer, observedGeneration: 2}
---
# Degraded: certificate that expired during its renewal
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Ready, status: "False", reason: Expired, observedGeneration: 1}
  - {type: Issuing, status: "True", reason: Renewing, observedGeneration: 1}
---
# Progressing: certificate being issued
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Issuing, status: "True", reason: DoesNotExist, message: Issuing certificate as Secret does not exist, observedGeneration: 1}
  - {type: Ready, status: "False", reason: DoesNotExist, message: Issuing certificate as Secret does not exist, observedGeneration: 1}
  nextPrivateKeySecretName: shop-tls-x7k2p
---
# Degraded: certificate with a failed order
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Ready, status: "False", reason: SecretMismatch, message: 'Existing issued Secret is not up to date for spec: [spec.dnsNames]', observedGeneration: 1}
  - {type: Issuing, status: "False", reason: Failed, message: 'The certificate request has failed to complete and will be retried: 429 rateLimited', observedGeneration: 1}
  failedIssuanceAttempts: 1
---
# Progressing: certificate with a changed spec
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 3}
status:
  conditions:
  - {type: Ready, status: "True", reason: Ready, message: Certificate is up to date and has not expired, observedGeneration: 2}
---
# Progressing: certificate being deleted
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: shop-tls, namespace: shop, generation: 3, deletionTimestamp: "2025-03-01T10:00:00Z", finalizers: [example.com/hold]}
status:
  conditions: [{type: Ready, status: "True", reason: Ready, observedGeneration: 3}]
---
# Healthy: signed request
apiVersion: cert-manager.io/v1
kind: CertificateRequest
metadata: {name: shop-tls-1, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Approved, status: "True", reason: cert-manager.io, message: Certificate request has been approved by cert-manager.io}
  - {type: Ready, status: "True", reason: Issued, message: Certificate fetched from issuer successfully}
---
# Progressing: request waiting for its order
apiVersion: cert-manager.io/v1
kind: CertificateRequest
metadata: {name: shop-tls-1, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Approved, status: "True", reason: cert-manager.io}
  - {type: Ready, status: "False", reason: Pending, message: 'Waiting on certificate issuance from order shop/shop-tls-1-3920: "pending"'}
---
# Degraded: denied request
apiVersion: cert-manager.io/v1
kind: CertificateRequest
metadata: {name: shop-tls-1, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Denied, status: "True", reason: policy.cert-manager.io, message: 'No policy approved this request: [wildcard dnsNames]'}
  - {type: Ready, status: "False", reason: Denied, message: The CertificateRequest was denied by an approval controller}
---
# Degraded: failed request
apiVersion: cert-manager.io/v1
kind: CertificateRequest
metadata: {name: shop-tls-1, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Approved, status: "True", reason: cert-manager.io}
  - {type: Ready, status: "False", reason: Failed, message: 'Failed to wait for order resource "shop-tls-1-3920" to become ready'}
---
# Healthy: issuer with a registered account
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: letsencrypt, namespace: shop, generation: 1}
status:
  acme: {uri: https://acme-v02.api.letsencrypt.org/acme/acct/1}
  conditions:
  - {type: Ready, status: "True", reason: ACMEAccountRegistered, message: The ACME account was registered with the ACME server, observedGeneration: 1}
---
# Degraded: issuer with an unreachable server
apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata: {name: letsencrypt, generation: 1}
status:
  acme: {uri: ""}
  conditions:
  - type: Ready
    status: "False"
    reason: ErrRegisterACMEAccount
    message: |
      Failed to verify ACME account: 404 page not found
---
# Healthy: valid order
apiVersion: acme.cert-manager.io/v1
kind: Order
metadata: {name: shop-tls-1-3920, namespace: shop, generation: 1}
status: {state: valid, url: https://acme.example.com/order/1}
---
# Degraded: invalid order
apiVersion: acme.cert-manager.io/v1
kind: Order
metadata: {name: shop-tls-1-3920, namespace: shop, generation: 1}
status: {state: invalid, reason: 'Failed to finalize Order: 403 unauthorized'}
---
# Progressing: challenge waiting for its DNS record
apiVersion: acme.cert-manager.io/v1
kind: Challenge
metadata: {name: shop-tls-1-3920-1, namespace: shop, generation: 1}
status: {state: pending, presented: true, processing: true, reason: 'Waiting for DNS-01 challenge propagation: DNS record for "shop.example.com" not yet propagated'}
---
# Degraded: failed challenge
apiVersion: acme.cert-manager.io/v1
kind: Challenge
metadata: {name: shop-tls-1-3920-1, namespace: shop, generation: 1}
status: {state: errored, presented: false, processing: false, reason: 'Error accepting challenge: 400 malformed'}
---
# Healthy: synced trust bundle
apiVersion: trust.cert-manager.io/v1alpha1
kind: Bundle
metadata: {name: roots, generation: 1}
status:
  conditions: [{type: Synced, status: "True", reason: Synced, message: Successfully synced Bundle to all namespaces, observedGeneration: 1}]
---
# Degraded: trust bundle with a missing source
apiVersion: trust.cert-manager.io/v1alpha1
kind: Bundle
metadata: {name: roots, generation: 1}
status:
  conditions: [{type: Synced, status: "False", reason: SourceNotFound, message: 'Bundle source was not found: configmaps "roots" not found', observedGeneration: 1}]
