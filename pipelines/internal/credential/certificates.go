package credential

import (
	"net/url"
	"slices"
	"strings"
)

// The options of database URLs that hold PEM, in PostgreSQL's and MySQL's words.
var (
	clientOptions      = []string{"sslcert", "sslkey", "ssl-cert", "ssl-key"}
	certificateOptions = []string{"sslrootcert", "sslcert", "ssl-ca", "ssl-cert"}
)

// certificateFields are the fields of a source or sink that hold certificates.
var certificateFields = []string{"kafka.ca", "postgres.tls.ca", "postgres.tls.cert", "mysql.tls.ca", "mysql.tls.cert"}

// isDatabaseTLS takes a field without its leading source or sink.
func isDatabaseTLS(field string) bool {
	return strings.HasPrefix(field, "postgres.tls.") || strings.HasPrefix(field, "mysql.tls.")
}

// IsPublic reports whether responses may show a literal credential as it is: it is meant for certificates, and has no key.
func IsPublic(field, value string) bool {
	_, field, _ = strings.Cut(field, ".")
	return slices.Contains(certificateFields, field) && !strings.Contains(value, "PRIVATE KEY")
}

// withoutCertificates leaves out of a credential what need not be redacted. Certificates are public, no connector quotes
// them, and searching for a CA bundle would cost megabytes for each text.
func withoutCertificates(field, value string) string {
	if IsPublic(field, value) && isOnlyCertificates(value) {
		return ""
	}
	address, query, hasQuery := strings.Cut(value, "?")
	if roleOf(field) != databaseURL || !hasQuery {
		return value
	}

	options := slices.DeleteFunc(strings.Split(query, "&"), func(option string) bool {
		name, encoded, _ := strings.Cut(option, "=")
		text, _ := url.PathUnescape(encoded) // "" if it is malformed
		return slices.Contains(certificateOptions, name) && isOnlyCertificates(text)
	})
	return address + "?" + strings.Join(options, "&")
}

func isOnlyCertificates(text string) bool {
	return strings.Contains(text, " CERTIFICATE-----") && !strings.Contains(text, "PRIVATE KEY")
}
