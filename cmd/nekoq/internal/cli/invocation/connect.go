package invocation

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/cmd/nekoq/internal/contextfile"
	"nekoq/cmd/nekoq/internal/credfile"
	"nekoq/internal/endpoints"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// DefaultEndpoint is the client port of a LocalSwitch with default settings.
const DefaultEndpoint = endpoints.Default

const endpointSyntax = "host:port, such as " + DefaultEndpoint + " (also set by NEKOQ_ENDPOINTS)"

// AddConnectionFlags adds the flags that select a server and credentials to cmd and its subcommands.
func (s *State) AddConnectionFlags(cmd *cobra.Command) {
	timeout, err := operation.ParseDuration(s.Getenv("NEKOQ_TIMEOUT", "5s")) // also accepts plain seconds, as the SDKs do
	if err != nil {
		timeout = -1 // rejected when a command runs
	}

	flags := cmd.PersistentFlags()
	flags.StringVar(&s.context, "context", "",
		"`NAME` of the context to use; the flag also overrides the other connection variables (env NEKOQ_CONTEXT)")
	flags.StringSliceVar(&s.flags.Endpoints, "endpoints", nil,
		"comma-separated `ADDRESSES` (host:port) of client ports; defaults to the context's, or "+DefaultEndpoint+" (env NEKOQ_ENDPOINTS)")
	flags.StringVar(&s.flags.User, "user", "",
		"authenticate as this `USER`: NAME:PASSWORD, or NAME with the password from standard input (env NEKOQ_USER)")
	flags.StringVar(&s.flags.Token, "token", "", "authenticate with this API, access or session `TOKEN` (env NEKOQ_TOKEN)")
	flags.StringVar(&s.flags.CA, "ca", "", "use TLS and trust the CA certificates in this PEM `FILE` (env NEKOQ_CA)")
	flags.StringVar(&s.flags.Cert, "cert", "", "PEM `FILE` with the client certificate and, optionally, its private key (env NEKOQ_CERT)")
	flags.StringVar(&s.flags.CertKey, "cert-key", "", "PEM `FILE` with the private key of the client certificate (env NEKOQ_CERT_KEY)")
	syntax.DurationVar(flags, &s.Timeout, "timeout", timeout, "maximum time to wait for a response (env NEKOQ_TIMEOUT)")

	for _, file := range []string{"ca", "cert", "cert-key"} {
		_ = cmd.MarkPersistentFlagFilename(file, "pem", "crt", "key")
	}
	_ = cmd.RegisterFlagCompletionFunc("context", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return s.ContextNames(true /* withDefault */), cobra.ShellCompDirectiveNoFileComp
	})
}

// WithClient calls fn with a fail-fast client, which gives up when every endpoint has failed once, and then
// closes the client. --timeout applies to each request and not to fn as a whole, so that a list of many
// pages is read to its end.
func (s *State) WithClient(cmd *cobra.Command, fn func(ctx context.Context, c *client.Client) error) error {
	return s.withClient(true /* failFast */, func(c *client.Client) error { return fn(cmd.Context(), c) })
}

// RunWithClient returns a cobra RunE function that calls fn through WithClient.
func (s *State) RunWithClient(fn func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return s.WithClient(cmd, func(ctx context.Context, c *client.Client) error { return fn(ctx, c, args) })
	}
}

// RunWithRetryingClient is RunWithClient for a command that must survive server outages.
func (s *State) RunWithRetryingClient(
	fn func(ctx context.Context, c *client.Client, args []string) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return s.WithRetryingClient(func(c *client.Client) error { return fn(cmd.Context(), c, args) })
	}
}

// slowTimeout is the request timeout for work that grows with the data, such as an import. --timeout overrides it.
const slowTimeout = 10 * time.Minute

// WithLongTimeout is WithClient with the timeout raised to slowTimeout, unless --timeout was given.
func (s *State) WithLongTimeout(cmd *cobra.Command, fn func(ctx context.Context, c *client.Client) error) error {
	s.extendTimeout(cmd)
	return s.WithClient(cmd, fn)
}

// RunWithLongTimeout returns a cobra RunE function that calls fn through WithLongTimeout.
func (s *State) RunWithLongTimeout(fn func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return s.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error { return fn(ctx, c, args) })
	}
}

// WithLongTimeoutAndRetries is WithLongTimeout for idempotent work, which is retried on a new leader.
// The first response must come within the usual timeout, so that a wrong address is reported early.
func (s *State) WithLongTimeoutAndRetries(cmd *cobra.Command, fn func(ctx context.Context, c *client.Client) error) error {
	pingTimeout := s.Timeout
	s.extendTimeout(cmd)
	return s.WithRetryingClient(func(c *client.Client) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), pingTimeout)
		defer cancel()
		if err := c.Ping(ctx); err != nil {
			return err
		}
		return fn(cmd.Context(), c)
	})
}

func (s *State) extendTimeout(cmd *cobra.Command) {
	if !cmd.Flags().Changed("timeout") {
		s.Timeout = max(s.Timeout, slowTimeout)
	}
}

// TLSConfig loads the CA and the client certificate of c. It returns nil if c has neither.
func TLSConfig(c contextfile.Context) (*tls.Config, error) {
	return loadTLS(c, "--", "NEKOQ_", " and by contexts")
}

// SourceTLSConfig is TLSConfig for the source of a migration.
func SourceTLSConfig(c contextfile.Context) (*tls.Config, error) {
	return loadTLS(c, "--source-", "NEKOQ_SOURCE_", "")
}

// loadTLS names the settings in its errors with the prefixes flag and variable.
func loadTLS(c contextfile.Context, flag, variable, otherOrigins string) (*tls.Config, error) {
	if c.Cert == "" && c.CertKey != "" {
		return nil, errs.New(errs.InvalidArgument, "%[1]scert-key requires %[1]scert (check %[2]sCERT and %[2]sCERT_KEY too)", flag, variable)
	}
	if c.CA == "" && c.Cert == "" {
		return nil, nil
	}

	cfg := &tls.Config{}
	if c.CA != "" {
		text, err := credfile.Read(c.CA)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "%sca: %v (also set by %sCA%s)", flag, err, variable, otherOrigins)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, errs.Invalid(flag+"ca", c.CA, "a PEM file with certificates")
		}
	}

	if c.Cert != "" {
		pair, err := loadKeyPair(c.Cert, cmp.Or(c.CertKey, c.Cert))
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "%scert: %s (use %scert-key if the private key is in a separate file)",
				flag, strings.TrimPrefix(err.Error(), "tls: "), flag)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}

func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := credfile.Read(certFile)
	key := cert
	if err == nil && keyFile != certFile { // a pipe can be read only once
		key, err = credfile.Read(keyFile)
	}
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// WithRetryingClient calls fn with a client that keeps reconnecting while servers are down, and then
// closes the client.
func (s *State) WithRetryingClient(fn func(c *client.Client) error) error {
	return s.withClient(false /* failFast */, fn)
}

// dialTimeout returns the timeout for connecting to one endpoint, or zero for the client's default. A
// fail-fast client tries each endpoint only once, so its dial timeout grows with --timeout, but leaves
// time for the other endpoints and for the request.
func (s *State) dialTimeout(failFast bool) time.Duration {
	if !failFast {
		return 0
	}
	return max(2*time.Second, s.Timeout/5*2/time.Duration(max(len(s.conn.Endpoints), 1)))
}

func (s *State) withClient(failFast bool, fn func(c *client.Client) error) (err error) {
	if s.connErr != nil {
		return s.connErr
	}
	token, err := s.credentials()
	if err != nil {
		return err
	}
	tlsConfig, err := TLSConfig(s.conn.Context)
	if err != nil {
		return err
	}

	warnPartialList := sync.OnceFunc(func() {
		s.WarnIfFiltered(!s.SuppressPartialListWarning)
	})
	c, err := s.Connect(client.Config{
		OnPartialList: func(string) { warnPartialList() },
		DialTimeout:   s.dialTimeout(failFast),
		Endpoints:     s.conn.Endpoints, TLS: tlsConfig, Token: token, Timeout: s.Timeout, OnDenied: s.OnDenied,
		FailFast: failFast, Name: "nekoq-cli", Naming: client.NamingConfig{Program: "nekoq-cli"},
		OnUnrouted: func(_, _ string) {}, // commands report it themselves
		OnBehind: func(endpoint string) {
			s.Notef("warning: results may be out of date: the node at %s has no leader or is behind, and no other is current", endpoint)
		},
		OnNewGenerator: func(name, kind string) {
			s.Notef("created generator %q of kind %s; if the name was a typo, run: nekoq id delete %s", name, kind, name)
		},
	})
	if err != nil {
		return err
	}
	defer func() {
		closeErr := c.Close()
		err = cmp.Or(err, closeErr)
	}()

	return fn(c)
}

// PageSize is the number of items that list commands request per page.
const PageSize = 1000
