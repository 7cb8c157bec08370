// Package endpoints decides when the CLI and the Go client may connect to the default address, and finds the
// addresses of an endpoint that is a name.
package endpoints

import (
	"strings"

	"nekoq/services/errs"
)

// Default is the client port of a LocalSwitch with default settings.
const Default = "127.0.0.1:9313"

// CheckDefault fails if url, the value of NEKOQ_URL, names a server other than the one at Default.
func CheckDefault(url string) error {
	address := strings.TrimPrefix(strings.TrimPrefix(url, "http://"), "https://")
	switch strings.TrimSuffix(address, "/") {
	case "", "127.0.0.1:9310", "localhost:9310":
		return nil
	}
	return errs.New(errs.InvalidArgument,
		"NEKOQ_URL is set, but only the Python and TypeScript SDKs read it; set NEKOQ_ENDPOINTS to the client port, such as HOST:9313")
}
