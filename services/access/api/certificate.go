package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// CreateCertificate issues a client certificate that is signed by the cluster's CA.
var CreateCertificate = operation.Call[CertificateRequest, Certificate]{
	Name: "auth.certificate_create", Method: 0x0640, Effect: operation.Repeat, Status: 201, Noted: "certify", InMaintenance: true,
	Route: "POST " + route + "/users/{user}/certificate", Summary: "Sign a client certificate for a user",
	Text:  "The certificate authenticates its holder as that user on TLS listeners. The private key never leaves the caller. Requires tls.client_name and a cluster with certificates.",
	Needs: func(r *CertificateRequest) []auth.Demand { return permission(auth.Admin, "users", r.User) },
}

// CertificateRequest asks for a client certificate.
type CertificateRequest struct {
	User    string             `json:"user" maxBytes:"1024" doc:"User name."`
	Request string             `json:"request" maxBytes:"16384" doc:"PEM certificate signing request for an ECDSA P-256 key. Everything in it except the public key is ignored."`
	TTL     operation.Duration `json:"ttl,omitempty" doc:"Validity period of the certificate, at most one year. Default: 90 days. For a user who logs in through single sign-on, the default and the maximum are 30 days."`
}

// Certificate is a client certificate.
type Certificate struct {
	User        string    `json:"user" doc:"User that the certificate identifies."`
	Certificate string    `json:"certificate" doc:"The certificate, PEM-encoded."`
	Until       time.Time `json:"until" doc:"When the certificate expires."`
}
