package apps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"nekoq/hosts/api"
)

// checkTransport uses no proxy and follows no redirect. Each check has its own connection, so that
// it also tests the listener.
var checkTransport = &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10}

func probe(ctx context.Context, address string, check api.CheckSpec) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(check.Timeout))
	defer cancel()

	if check.HTTP == "" {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+check.HTTP, nil)
	if err != nil {
		return err
	}
	response, err := checkTransport.RoundTrip(request)
	if err != nil {
		// Errors of the parser quote the response, which may hold one of the app's secrets.
		if !errors.As(err, new(net.Error)) && !errors.Is(err, io.EOF) {
			err = errors.New("the app sent no valid HTTP response")
		}
		return fmt.Errorf("GET %s: %w", check.HTTP, err)
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("GET %s: status %d", check.HTTP, response.StatusCode)
	}
	return nil
}
