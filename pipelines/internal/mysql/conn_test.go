package mysql

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/slow"
)

func TestInvalidURLs(t *testing.T) {
	for text, want := range map[string]string{
		"postgres://u:secret@db/shop":                       "must have the form",
		"mysql://u:secret@tcp(db:3306)/shop":                "the URL must",
		"mysql://u:secret/x@db/shop":                        "must have the form",
		"mysql://u:secret@/shop":                            "one TCP host",
		"mysql://u:secret@db:0/shop":                        "port",
		"mysql://u:secret@db/shop%00":                       "%00",
		"mysql://u:secret@db/shop?allowAllFiles=true":       "not supported",
		"mysql://u:secret@db/shop?ssl-ca=ca.pem":            "is not PEM",
		"mysql://u:secret@db/shop?ssl-mode=VERIFY_CA":       "needs CA certificates",
		"mysql://u:secret@db/shop?ssl-cert=a.crt&ssl-key=b": "is not PEM",
		"mysql://u:secret@db/?ssl-mode=DISABLED&ssl-key=b":  "would ignore",
		"mysql://u:secret@db/shop?ssl-mode=yes":             "use DISABLED",
		"mysql://u:secret@db/shop?connect-timeout=601":      "1 to 600",
	} {
		_, err := parseURL(text, nil)
		wantError(t, err, want)
		if strings.Contains(err.Error(), "secret") {
			t.Errorf("the error has the password: %v", err)
		}
	}
}

func TestMalformedHandshakeIsAnError(t *testing.T) {
	env := newEnv(api.Spec{})
	env.Dial = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			_, _ = far.Write([]byte{3, 0, 0, 0, 10, 'x', 0})
			_ = far.Close()
		}()
		return near, nil
	}
	s, err := newServer(env, "mysql://user@db.invalid/shop", nil)
	if err == nil {
		_, err = s.connect(t.Context())
	}
	wantError(t, err, "malformed")
}

func TestTLSModes(t *testing.T) {
	t.Parallel()
	slow.Test(t, "needs MariaDB")
	web := httptest.NewTLSServer(nil) // for its certificate, which is valid for 127.0.0.1
	web.Close()
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	file := filepath.Join(t.TempDir(), "server.pem")
	if err := os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), certificate...), 0o600); err != nil {
		t.Fatal(err)
	}
	secure, err := pipelinestest.StartMariaDB("--ssl-cert="+file, "--ssl-key="+file)
	if err != nil {
		t.Fatal(err)
	}
	defer secure.Stop()

	env := newEnv(api.Spec{})
	env.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, secure.Addr)
	}
	ca := "ssl-ca=" + url.PathEscape(string(certificate))
	for target, want := range map[string]string{
		"127.0.0.1/?":                          "encrypted",
		"127.0.0.1/?ssl-mode=disabled":         "plain",
		"127.0.0.1/?ssl-mode=REQUIRED":         "encrypted",
		"127.0.0.1/?ssl-mode=VERIFY_IDENTITY":  "unknown authority",
		"127.0.0.1/?" + ca:                     "encrypted",
		"db.invalid/?" + ca:                    "not db.invalid",
		"db.invalid/?ssl-mode=VERIFY_CA&" + ca: "encrypted",
	} {
		s, err := newServer(env, "mysql://root@"+target, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := "plain"
		if c, err := s.connect(t.Context()); err != nil {
			got = err.Error()
		} else {
			if status, _ := showMap(t.Context(), c, "SHOW STATUS LIKE 'Ssl_cipher'"); status["ssl_cipher"] != "" {
				got = "encrypted"
			}
			c.close()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%.50s: got %q, want %q", target, got, want)
		}
	}
}
