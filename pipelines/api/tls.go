package api

// DatabaseTLS has the certificates for the connections to a database. The URL's TLS mode says what is verified.
type DatabaseTLS struct {
	CA   *Credential `json:"ca,omitempty" doc:"CA certificates in PEM that the server's certificate is verified with."`
	Cert *Credential `json:"cert,omitempty" doc:"Client certificate in PEM, followed by any intermediate certificates. Requires key."`
	Key  *Credential `json:"key,omitempty" doc:"Private key of the client certificate in PEM, without a passphrase."`
}

// validate accepts nil.
func (t *DatabaseTLS) validate(field string) error {
	switch {
	case t == nil:
		return nil
	case *t == DatabaseTLS{}:
		return rejected(field, "set ca, or cert and key; the URL's options select the TLS mode")
	case t.Cert != nil && t.Key == nil:
		return rejected(field+".key", "a client certificate needs its key")
	case t.Cert == nil && t.Key != nil:
		return rejected(field+".cert", "a key needs its client certificate")
	}
	return nil
}
