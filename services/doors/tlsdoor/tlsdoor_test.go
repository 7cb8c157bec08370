package tlsdoor

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/pki"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// log is a logger whose text a test reads.
type log struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// fixture is a Keeper with a port that sends a greeting and then echoes its input.
type fixture struct {
	t     *testing.T
	dir   string
	clock *fakeclock.Clock
	log   *log
	k     *Keeper
	addr  string
}

func (f *fixture) write(name string, content []byte) string {
	path := filepath.Join(f.dir, name)
	require.NoError(f.t, os.WriteFile(path+".new", content, 0o600))
	require.NoError(f.t, os.Rename(path+".new", path)) // another file, as editors and mounts make it
	return path
}

// serve starts the Keeper and opens a listener's port.
func (f *fixture) serve(cfg Config, a Authority) {
	t := f.t
	f.k = New(cfg, Deps{Secure: func() bool { return false }, Clock: f.clock, Logger: slog.New(slog.NewTextHandler(f.log, nil))})
	require.NoError(t, f.k.Start(t.Context(), a))

	under, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ln := f.k.Listener(under, "native", true)
	f.addr = ln.Addr().String()

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { f.k.Run(ctx) })
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				word := "hello"
				if _, plain := c.(*Plain); plain {
					word = "TLS!!"
				}
				_, _ = io.WriteString(c, word)
				_, _ = io.Copy(c, c)
			})
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = ln.Close()
		wg.Wait()
	})
	require.NoError(t, f.clock.BlockUntil(t.Context(), 1))
}

func newFixture(t *testing.T) *fixture {
	return &fixture{t: t, dir: t.TempDir(), clock: fakeclock.New(time.Now()), log: &log{}}
}

// dial performs the handshake, reads the greeting and returns the connection, which is closed when the test ends.
func (f *fixture) dial(conf *tls.Config) (*tls.Conn, error) {
	conf.ServerName = "door.test"
	conf.Time = f.clock.Now
	c, err := tls.Dial("tcp", f.addr, conf)
	if err != nil {
		return nil, err
	}
	f.t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(wait.Timeout))
	_, err = io.ReadFull(c, make([]byte, 5))
	return c, err
}

// advanceUntil advances the fake clock until ok returns true.
func (f *fixture) advanceUntil(what string, ok func() bool) {
	f.t.Helper()
	wait.For(f.t, what, func() bool {
		f.clock.Advance(refreshInterval)
		return ok()
	})
}

// Certificates are reloaded without a restart, and a broken file changes nothing.
func TestChangedFilesAreReloaded(t *testing.T) {
	f := newFixture(t)
	first, second := tlstest.New(t, f.clock.Now()), tlstest.New(t, f.clock.Now())
	cert, key := first.Sign("door.test", x509.ExtKeyUsageServerAuth)
	cfg := DefaultConfig()
	cfg.Native, cfg.CertFile, cfg.KeyFile = Optional, f.write("a.pem", cert), f.write("a.key", key)
	f.serve(cfg, nil)
	trusts := func(a *tlstest.Authority) bool {
		_, err := f.dial(&tls.Config{RootCAs: a.Pool()})
		return err == nil
	}
	require.True(t, trusts(first))
	require.False(t, trusts(second))

	cert, key = second.Sign("door.test", x509.ExtKeyUsageServerAuth)
	f.write("a.pem", cert) // the key comes a moment later
	f.advanceUntil("the log names the files", func() bool {
		return strings.Contains(f.log.String(), "a.pem") && strings.Contains(f.log.String(), "cannot load a changed file")
	})
	require.True(t, trusts(first))
	f.write("a.key", key)
	f.advanceUntil("the new certificate counts", func() bool { return trusts(second) })

	f.write("a.pem", []byte("nonsense"))
	f.advanceUntil("the log names the broken file", func() bool { return strings.Count(f.log.String(), "cannot load a changed file") == 2 })
	require.True(t, trusts(second))

	// A plaintext client is served if TLS is optional, and gets an error if it is required.
	for mode, word := range map[string]string{Optional: "hello", Required: "TLS!!"} {
		t.Run(mode, func(t *testing.T) {
			g := newFixture(t)
			cfg := cfg
			cfg.Native, cfg.CertFile, cfg.KeyFile = mode, g.write("a.pem", cert), g.write("a.key", key)
			g.serve(cfg, nil)
			c, err := net.Dial("tcp", g.addr)
			require.NoError(t, err)
			defer c.Close()
			_, err = io.WriteString(c, "NKQW")
			require.NoError(t, err)
			greeting := make([]byte, len(word))
			_, err = io.ReadFull(c, greeting)
			require.NoError(t, err)
			require.Equal(t, word, string(greeting))
		})
	}
}

// Client certificates are checked for issuer, validity period, key usage and revocation. Revocation also
// closes open connections.
func TestClientCertificates(t *testing.T) {
	f := newFixture(t)
	ca, foreign := tlstest.New(t, f.clock.Now()), tlstest.New(t, f.clock.Now())
	cert, key := ca.Sign("door.test", x509.ExtKeyUsageServerAuth)
	cfg := DefaultConfig()
	cfg.Native, cfg.CertFile, cfg.KeyFile = Required, f.write("a.pem", cert), f.write("a.key", key)
	cfg.ClientName, cfg.ClientCAFile, cfg.ClientCRLFile = CommonName, f.write("clients.pem", ca.PEM()), f.write("revoked.pem", ca.Revoke())
	require.Empty(t, cfg.Validate())
	f.serve(cfg, nil)

	show := func(cert, key []byte) (*tls.Conn, error) {
		conf := &tls.Config{RootCAs: ca.Pool()}
		if cert != nil {
			pair, err := tls.X509KeyPair(cert, key)
			require.NoError(t, err)
			conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		}
		return f.dial(conf)
	}

	for name, c := range map[string]struct {
		by     *tlstest.Authority
		use    x509.ExtKeyUsage
		change func(*x509.Certificate)
		good   bool
	}{
		"of the authority":   {ca, x509.ExtKeyUsageClientAuth, func(*x509.Certificate) {}, true},
		"of another one":     {foreign, x509.ExtKeyUsageClientAuth, func(*x509.Certificate) {}, false},
		"of a server":        {ca, x509.ExtKeyUsageServerAuth, func(*x509.Certificate) {}, false},
		"that has ended":     {ca, x509.ExtKeyUsageClientAuth, func(c *x509.Certificate) { c.NotAfter = f.clock.Now().Add(-time.Minute) }, false},
		"of a node, no user": {ca, x509.ExtKeyUsageClientAuth, func(c *x509.Certificate) { c.URIs = []*url.URL{{Scheme: "nekoq", Host: "c", Path: "/node/n1/1"}} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := show(c.by.Sign("alice", c.use, c.change))
			require.Equal(t, c.good, err == nil, "%v", err)
		})
	}

	serial := tlstest.NewSerial()
	cert, key = ca.Sign("alice", x509.ExtKeyUsageClientAuth, func(c *x509.Certificate) { c.SerialNumber = serial })
	old, err := show(cert, key)
	require.NoError(t, err)
	other, err := show(ca.Sign("bob", x509.ExtKeyUsageClientAuth))
	require.NoError(t, err)
	nobody, err := show(nil, nil)
	require.NoError(t, err)

	f.write("revoked.pem", ca.Revoke(serial))
	cut := make(chan error, 1)
	go func() { _, err := old.Read(make([]byte, 1)); cut <- err }()
	f.advanceUntil("the old connection is cut", func() bool { return len(cut) == 1 })
	require.Error(t, <-cut)
	_, err = show(cert, key)
	require.Error(t, err)
	for _, c := range []*tls.Conn{other, nobody} {
		_, err = io.WriteString(c, "still here")
		require.NoError(t, err)
		_, err = io.ReadFull(c, make([]byte, len("still here")))
		require.NoError(t, err)
	}
}

// A LocalSwitch keeps its CA, and renews its certificate before it expires.
func TestOwnAuthority(t *testing.T) {
	f := newFixture(t)
	own, isNew, err := OpenOwn(filepath.Join(f.dir, "tls"), f.clock)
	require.NoError(t, err)
	require.True(t, isNew)
	again, isNew, err := OpenOwn(filepath.Join(f.dir, "tls"), f.clock)
	require.NoError(t, err)
	require.False(t, isNew)
	require.Equal(t, own.Bundle(), again.Bundle())

	cfg := DefaultConfig()
	cfg.Native, cfg.Names = Required, []string{"door.test"}
	f.serve(cfg, again)
	file, err := os.ReadFile(filepath.Join(f.dir, "tls", OwnFile))
	require.NoError(t, err)
	require.Equal(t, string(file), string(f.k.Bundle()))
	_, err = f.dial(&tls.Config{RootCAs: pki.Bundle(own.Bundle()).Pool()})
	require.NoError(t, err)

	ends := f.k.Ends()
	f.clock.Advance(61 * 24 * time.Hour)
	f.advanceUntil("a new certificate", func() bool { return f.k.Ends().After(ends) })
	_, err = f.dial(&tls.Config{RootCAs: pki.Bundle(own.Bundle()).Pool()})
	require.NoError(t, err)

	f.clock.Step(-161 * 24 * time.Hour) // before the CA was created
	f.advanceUntil("a certificate of the present", func() bool { return f.k.Ends().Before(ends) })
	_, err = f.dial(&tls.Config{RootCAs: pki.Bundle(own.Bundle()).Pool(), Time: f.clock.Now})
	require.NoError(t, err)

	require.NoError(t, os.Remove(filepath.Join(f.dir, "tls", caKeyFile)))
	_, _, err = OpenOwn(filepath.Join(f.dir, "tls"), f.clock)
	require.ErrorContains(t, err, OwnFile)
}

// A client that stalls during its handshake blocks no others, because slots are held only for CPU work.
func TestStalledClientsHoldNoHandshakeSlot(t *testing.T) {
	f := newFixture(t)
	own, _, err := OpenOwn(f.dir, f.clock)
	require.NoError(t, err)
	cfg := DefaultConfig()
	cfg.Native, cfg.Handshakes, cfg.Names = Required, 1, []string{"door.test"}
	f.serve(cfg, own)

	for range 5 {
		c, err := net.Dial("tcp", f.addr)
		require.NoError(t, err)
		defer c.Close()
		halves := &half{Conn: c}
		_ = tls.Client(halves, &tls.Config{InsecureSkipVerify: true}).Handshake() // ends after its first message
	}
	done := make(chan error)
	for range 20 {
		go func() {
			_, err := f.dial(&tls.Config{RootCAs: pki.Bundle(own.Bundle()).Pool()})
			done <- err
		}()
	}
	for range 20 {
		require.NoError(t, <-done)
	}
}

// half is a connection that sends one message and then reads nothing.
type half struct{ net.Conn }

func (*half) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }
