package cluster

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/configs"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// signSteps shows how a node gets certificates from a CA whose key is kept offline.
const signSteps = `  nekoq cluster csr > node.csr                                              # on the node
  nekoq cluster sign node.csr --ca-cert ca.crt --ca-key ca.key > node.crt   # where the CA key is
  nekoq cluster install node.crt                                            # on the node`

// openApplicant loads the settings that serve would use with the same flags, and opens that node's data
// directory for requesting and installing certificates.
func (a *app) openApplicant(cmd *cobra.Command, node *serve.Flags) (*trust.Applicant, *configs.Loaded, error) {
	a.Offline = true
	settings, err := node.EnterNode(a.State, cmd)
	if err != nil {
		return nil, nil, err
	}

	applicant, err := trust.OpenApplicant(settings.Node.DataDir, settings.Node.ID, clock.System())
	return applicant, settings, err
}

func (a *app) clusterCSR() *cobra.Command {
	var (
		node  serve.Flags
		only  string
		names []string
	)
	cmd := &cobra.Command{
		Use: "csr", Short: "Print this node's certificate signing requests for an offline CA", Args: cobra.NoArgs,
		Long: `Print the certificate signing requests of the local node: one for the node and, unless tls.cert_file
is set, one for its listeners. They contain no secrets. "nekoq cluster sign" signs both; for other
tools, print one at a time with --only.`,
		Example: signSteps,
		RunE: func(cmd *cobra.Command, _ []string) error {
			applicant, settings, err := a.openApplicant(cmd, &node)
			if err != nil {
				return err
			}
			if only != "" && only != "node" && only != "doors" {
				return errs.Invalid("--only", only, "node or doors")
			}

			var nodeCSR, listenerCSR []byte
			if only != "doors" {
				nodeCSR, err = applicant.RequestNode()
			}
			if err == nil && (only == "doors" || (only == "" && settings.TLS.CertFile == "")) {
				listenerCSR, err = applicant.RequestDoors(listenerNames(names, applicant, settings))
			}

			requests := string(nodeCSR) + string(listenerCSR)
			return a.PrintResponse(err, map[string]string{"requests": requests}, func(*output.Table) { fmt.Fprint(a.Stdout, requests) })
		},
	}

	node.Add(a.State, cmd)
	cmd.Flags().StringVar(&only, "only", "", "print only one request: \"node\", or \"doors\" for the listeners")
	cmd.Flags().StringSliceVar(&names, "names", nil,
		"listener host names and addresses besides node.advertise and tls.names (default: those of the last certificate)")
	return cmd
}

// listenerNames returns the names for the listeners' certificate: the requested ones, or else those of
// the installed certificate, or else all of the node's own names. It always adds tls.names and the
// advertised host.
func listenerNames(requested []string, applicant *trust.Applicant, settings *configs.Loaded) []string {
	if len(requested) == 0 {
		requested = applicant.InstalledNames()
	}
	if len(requested) == 0 {
		requested = settings.TLS.AllNames(settings.OwnNames())
	}
	return slices.Concat(requested, settings.TLS.Names, []string{advertisedHost(settings)})
}

func advertisedHost(settings *configs.Loaded) string {
	host, _, _ := net.SplitHostPort(settings.NativeAdvertise())
	return host
}

func (a *app) clusterSign() *cobra.Command {
	var (
		ca  caFlags
		ttl operation.Duration
	)
	cmd := &cobra.Command{
		Use: "sign FILE...", Short: "Sign certificate signing requests with an offline CA key", Args: cobra.MinimumNArgs(1),
		Long: `Sign the output of "nekoq cluster csr" and print the certificates; - reads standard input. This
needs no network and no node. Review the reported subjects and names before you distribute the
certificates.`,
		Example: signSteps,
		RunE: func(_ *cobra.Command, files []string) error {
			a.Offline = true
			if ttl < 0 {
				return errs.Invalid("--ttl", time.Duration(ttl), "above 0s")
			}
			authority, err := ca.loadSigner()
			if err != nil {
				return err
			}
			requests, err := a.readPEM(files)
			if err != nil {
				return err
			}

			signed, err := authority.SignRequests(requests, cmp.Or(time.Duration(ttl), 365*24*time.Hour), time.Now())
			if err != nil {
				return errs.New(errs.InvalidArgument, "nothing was signed: %v", err)
			}
			for _, c := range signed {
				a.Notef("signed %s", describeCertificate(c))
			}

			text := string(pki.EncodeCertificates(signed...))
			return a.Print(map[string]string{"certificates": text}, func(*output.Table) { fmt.Fprint(a.Stdout, text) })
		},
	}

	cmd.Flags().StringVar(&ca.certificate, "ca-cert", "", "PEM file with the cluster's CA certificate, followed by its chain")
	cmd.Flags().StringVar(&ca.key, "ca-key", "", "PEM file with the private key of the CA")
	syntax.DurationFlag(cmd.Flags(), &ttl, "ttl", "lifetime of the certificates, capped at the expiry of the CA (default 8760h)")
	return cmd
}

func (a *app) clusterInstall() *cobra.Command {
	var node serve.Flags
	cmd := &cobra.Command{
		Use: "install FILE...", Short: "Install signed certificates on this node", Args: cobra.MinimumNArgs(1),
		Long: `Verify the certificates signed for the local node and its listeners, and install them in its data
directory; - reads standard input. A running node loads them within seconds. Certificates of other
nodes are ignored.`,
		Example: signSteps,
		RunE: func(cmd *cobra.Command, files []string) error {
			a.Offline = true
			text, err := a.readPEM(files)
			if err != nil {
				return err
			}
			applicant, settings, err := a.openApplicant(cmd, &node)
			if err != nil {
				return err
			}

			listenerHost := ""
			if settings.TLS.CertFile == "" {
				listenerHost = advertisedHost(settings)
			}
			installed, err := applicant.Install(text, listenerHost)

			var lines []string
			for _, c := range installed {
				lines = append(lines, describeCertificate(c))
			}
			return a.PrintResponse(err, map[string][]string{"installed": lines}, func(*output.Table) {
				fmt.Fprintln(a.Stdout, "installed "+strings.Join(lines, "\ninstalled "))
			})
		},
	}

	node.Add(a.State, cmd)
	return cmd
}

func describeCertificate(c *x509.Certificate) string {
	expiry := c.NotAfter.UTC().Format(time.DateOnly)
	if holder, _ := pki.HolderOf(c); holder.Role == pki.Node {
		return fmt.Sprintf("node %q of cluster %s, until %s", holder.Name, holder.Cluster, expiry)
	}
	return fmt.Sprintf("the listeners of %q as %s, until %s", c.Subject.CommonName, strings.Join(pki.NamesOf(c), ", "), expiry)
}

// maxPEMBytes limits the size of a file of signing requests or certificates.
const maxPEMBytes = 1 << 20

// readPEM returns the concatenated contents of files. "-" means standard input.
func (a *app) readPEM(files []string) (all []byte, err error) {
	for _, name := range files {
		src := io.NopCloser(a.Stdin)
		if name != "-" {
			if src, err = os.Open(name); err != nil {
				return nil, errs.New(errs.InvalidArgument, "%v", err)
			}
		}

		text, err := io.ReadAll(io.LimitReader(src, maxPEMBytes+1))
		_ = src.Close() // read-only, so no data can be lost
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "%v", err)
		}
		if len(text) > maxPEMBytes {
			return nil, errs.New(errs.TooLarge, "%s is larger than 1 MiB: want a PEM file", name)
		}
		all = append(append(all, text...), '\n')
	}
	return all, nil
}
