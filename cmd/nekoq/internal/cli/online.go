package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
)

// defaultEndpoint is where a LocalSwitch without configuration listens.
const defaultEndpoint = "127.0.0.1:9313"

const endpointForm = "host:port, such as " + defaultEndpoint + " (NEKOQ_ENDPOINTS sets it too)"

func (a *app) onlineFlags(cmd *cobra.Command) {
	timeout, err := time.ParseDuration(a.getenv("NEKOQ_TIMEOUT", "5s"))
	if err != nil {
		timeout = -1 // refused when a command runs
	}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&a.endpoints, "endpoints", strings.Split(a.getenv("NEKOQ_ENDPOINTS", defaultEndpoint), ","),
		"native doors (host:port) to try, comma separated; NEKOQ_ENDPOINTS names them too")
	flags.StringVar(&a.user, "user", "", "who you are, as NAME:PASSWORD, or NAME to be asked; NEKOQ_USER says it too")
	flags.StringVar(&a.token, "token", "", "token or session that you show; NEKOQ_TOKEN says it too")
	flags.StringVar(&a.ca, "ca", "", "speak TLS and trust the authorities in this PEM file; NEKOQ_CA names it too")
	flags.StringVar(&a.cert, "cert", "", "show the client certificate in this PEM file, which may have its key too; NEKOQ_CERT names it too")
	flags.StringVar(&a.certKey, "cert-key", "", "PEM file with the key of that certificate; NEKOQ_CERT_KEY names it too")
	for _, file := range []string{"ca", "cert", "cert-key"} {
		_ = cmd.MarkPersistentFlagFilename(file, "pem", "crt", "key")
	}
	flags.DurationVar(&a.timeout, "timeout", timeout, "longest wait for an answer; NEKOQ_TIMEOUT sets it too")
}

// checkOnline looks at the flags of an online command; others have none.
func (a *app) checkOnline(cmd *cobra.Command) error {
	if cmd.Flag("endpoints") == nil {
		a.offline = true
		return nil
	}

	// Secrets are no defaults of flags, which --help shows.
	if a.user == "" && a.token == "" {
		a.user, a.token = a.getenv("NEKOQ_USER", ""), a.getenv("NEKOQ_TOKEN", "")
	}
	a.ca, a.cert, a.certKey = cmp.Or(a.ca, a.getenv("NEKOQ_CA", "")), cmp.Or(a.cert, a.getenv("NEKOQ_CERT", "")), cmp.Or(a.certKey, a.getenv("NEKOQ_CERT_KEY", ""))
	if !cmd.Flag("endpoints").Changed && a.getenv("NEKOQ_ENDPOINTS", "") == "" {
		a.useOwnNode()
	}

	if a.timeout <= 0 {
		return errs.Invalid("--timeout", a.timeout, "a duration above 0, such as 5s (NEKOQ_TIMEOUT sets it too)")
	}

	if len(a.endpoints) == 0 {
		return errs.Invalid("--endpoints", "", endpointForm)
	}
	for i, e := range a.endpoints {
		e = strings.TrimSpace(e)
		if host, port, err := net.SplitHostPort(strings.TrimPrefix(e, "tls://")); err != nil || host == "" || port == "" {
			return errs.Invalid("--endpoints", e, endpointForm)
		}
		a.endpoints[i] = e
	}
	return nil
}

// online runs fn with a connection. Each of its requests may take as long as --timeout
// says, so a long list is read to its end.
func (a *app) online(cmd *cobra.Command, fn func(ctx context.Context, c *client.Client) error) error {
	return a.connected(func(c *client.Client) error { return fn(cmd.Context(), c) })
}

// request makes the function of a command that is nothing but requests.
func (a *app) request(fn func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.online(cmd, func(ctx context.Context, c *client.Client) error { return fn(ctx, c, args) })
	}
}

// longWait bounds work that grows with what is there, such as an import, unless --timeout
// says how long it may take.
const longWait = 10 * time.Minute

// long is online for such work.
func (a *app) long(cmd *cobra.Command, fn func(ctx context.Context, c *client.Client) error) error {
	if !cmd.Flags().Changed("timeout") {
		a.timeout = max(a.timeout, longWait)
	}
	return a.online(cmd, fn)
}

// progress shows a person how far long work has come.
func (a *app) progress(text string, args ...any) {
	if a.Terminal {
		fmt.Fprintf(a.Stderr, "nekoq: "+text+"\n", args...)
	}
}

// tlsConfig gives what --ca, --cert and --cert-key say; nil where they say nothing.
func (a *app) tlsConfig() (*tls.Config, error) {
	if a.cert == "" && a.certKey != "" {
		return nil, errs.New(errs.InvalidArgument, "--cert-key is the key of --cert, which is not given (NEKOQ_CERT and NEKOQ_CERT_KEY count too)")
	}
	if a.ca == "" && a.cert == "" {
		return nil, nil
	}
	out := &tls.Config{}
	if a.ca != "" {
		text, err := os.ReadFile(a.ca)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "--ca: %v (NEKOQ_CA sets it too)", err)
		}
		out.RootCAs = x509.NewCertPool()
		if !out.RootCAs.AppendCertsFromPEM(text) {
			return nil, errs.Invalid("--ca", a.ca, "a PEM file with certificates")
		}
	}

	if a.cert != "" {
		pair, err := tls.LoadX509KeyPair(a.cert, cmp.Or(a.certKey, a.cert))
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "--cert: %s (--cert-key names the file of its key)", strings.TrimPrefix(err.Error(), "tls: "))
		}
		out.Certificates = []tls.Certificate{pair}
	}
	return out, nil
}

// connected is online for what waits by intent. It gives up when every endpoint has
// failed once.
func (a *app) connected(fn func(c *client.Client) error) error { return a.over(true, fn) }

// patiently is connected for what goes on over the loss of servers.
func (a *app) patiently(fn func(c *client.Client) error) error { return a.over(false, fn) }

func (a *app) over(failFast bool, fn func(c *client.Client) error) (err error) {
	token, err := a.credentials()
	if err != nil {
		return err
	}
	secured, err := a.tlsConfig()
	if err != nil {
		return err
	}

	part := sync.OnceFunc(func() { a.note("this is not all: what you may not see is left out") })
	c, err := a.Connect(client.Config{
		OnPart:    func(string) { part() },
		Endpoints: a.endpoints, TLS: secured, Token: token, Timeout: a.timeout, FailFast: failFast, Name: "nekoq-cli", Naming: client.NamingConfig{Program: "nekoq-cli"},
		OnNewGenerator: func(name, kind string) {
			a.note("there was no generator %q, so it was made, of kind %s; if the name is mistyped: nekoq id delete %s", name, kind, name)
		},
	})
	if err != nil {
		return err
	}
	defer func() {
		if cerr := c.Close(); err == nil {
			err = cerr
		}
	}()

	return fn(c)
}
