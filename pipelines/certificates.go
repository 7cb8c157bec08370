package pipelines

import (
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/pemtext"
	"nekoq/services/errs"
)

// checkLiteralTLS rejects the literal values of tls that no task could use.
//
// Secrets are left to the task, because a certificate and its key are renewed one after the other. So are Kafka's CA
// and the options of URLs: files with any text in them have been applied, and must keep applying.
func checkLiteralTLS(spec *api.Spec) error {
	values := literals(spec)
	for _, connector := range []string{"source.postgres", "source.mysql", "sink.postgres", "sink.mysql"} {
		text := func(name string) pemtext.Text {
			field := connector + ".tls." + name
			return pemtext.Text{Name: field, Value: values[field]}
		}
		if field, err := findTLSFault(text("ca"), text("cert"), text("key")); err != nil {
			return errs.New(errs.InvalidArgument, "%v", err).With(errs.Detail{Field: field})
		}
	}
	return nil
}

// findTLSFault skips the texts that are empty.
func findTLSFault(ca, cert, key pemtext.Text) (field string, err error) {
	if ca.Value != "" {
		if _, err := ca.Roots(); err != nil {
			return ca.Name, err
		}
	}
	if cert.Value != "" {
		if _, err := cert.Chain(); err != nil {
			return cert.Name, err
		}
	}

	switch {
	case key.Value == "":
	case cert.Value == "":
		_, err = key.Key()
	default:
		_, err = pemtext.KeyPair(cert, key)
	}
	return key.Name, err
}
