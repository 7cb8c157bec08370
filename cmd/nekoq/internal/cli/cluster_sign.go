package cli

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

	"nekoq/configs"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// signSteps is how a node gets certificates from an authority whose key stays outside.
const signSteps = `  nekoq cluster csr > node.csr                                              # on the node's machine
  nekoq cluster sign node.csr --ca-cert ca.crt --ca-key ca.key > node.crt   # where the key is
  nekoq cluster install node.crt                                            # on the node's machine`

// openApplicant finds the node that serve would start with the same flags.
func (a *app) openApplicant(cmd *cobra.Command, node *configFlags) (*trust.Applicant, *configs.Loaded, error) {
	a.offline = true
	settings, err := node.load(a, cmd)
	if err != nil {
		return nil, nil, err
	}

	applicant, err := trust.OpenApplicant(settings.Node.DataDir, settings.Node.ID, clock.System())
	return applicant, settings, err
}

func (a *app) clusterCSR() *cobra.Command {
	var (
		node  configFlags
		only  string
		names []string
	)
	cmd := &cobra.Command{
		Use: "csr", Short: "Print this node's certificate requests, for an authority that signs by hand", Args: cobra.NoArgs,
		Long: `Print the certificate requests of this machine's node: one for the node, and one for its doors unless tls.cert_file is set. They hold
no secret. "nekoq cluster sign" signs both; other tools take one at a time (--only).`,
		Example: signSteps,
		RunE: func(cmd *cobra.Command, _ []string) error {
			applicant, settings, err := a.openApplicant(cmd, &node)
			if err != nil {
				return err
			}
			if only != "" && only != "node" && only != "doors" {
				return errs.Invalid("--only", only, "node or doors")
			}

			var forNode, forDoors []byte
			if only != "doors" {
				forNode, err = applicant.RequestNode()
			}
			if err == nil && (only == "doors" || only == "" && settings.TLS.CertFile == "") {
				forDoors, err = applicant.RequestDoors(chooseNames(names, applicant, settings))
			}

			requests := string(forNode) + string(forDoors)
			return a.answer(err, map[string]string{"requests": requests}, func(*table) { fmt.Fprint(a.Stdout, requests) })
		},
	}

	node.add(a, cmd)
	cmd.Flags().StringVar(&only, "only", "", "node or doors: print that request alone")
	cmd.Flags().StringSliceVar(&names, "names", nil, "host names and addresses of the doors beside node.advertise and tls.names; default those of the last certificate")
	return cmd
}

// chooseNames gives the names for the doors: those asked for, else those of the last certificate, else all
// that the node knows of itself. Those of the settings are always among them.
func chooseNames(asked []string, applicant *trust.Applicant, settings *configs.Loaded) []string {
	if len(asked) == 0 {
		asked = applicant.InstalledNames()
	}
	if len(asked) == 0 {
		asked = settings.TLS.AllNames(settings.OwnNames())
	}
	return slices.Concat(asked, settings.TLS.Names, []string{advertisedHost(settings)})
}

func advertisedHost(settings *configs.Loaded) string {
	host, _, _ := net.SplitHostPort(settings.NativeAdvertise())
	return host
}

func (a *app) clusterSign() *cobra.Command {
	var (
		company authorityFiles
		life    operation.Duration
	)
	cmd := &cobra.Command{
		Use: "sign FILE...", Short: "Sign the certificate requests of nodes with a key that stays outside the cluster", Args: cobra.MinimumNArgs(1),
		Long: `Sign what "nekoq cluster csr" has printed, and print the certificates; - reads the standard input. It needs no network and no node.
It says whom and which names it has signed: read that before you pass the certificates on.`,
		Example: signSteps,
		RunE: func(_ *cobra.Command, files []string) error {
			a.offline = true
			if life < 0 {
				return errs.Invalid("--ttl", time.Duration(life), "above 0s")
			}
			authority, err := company.loadSigner()
			if err != nil {
				return err
			}
			requests, err := a.readPEM(files)
			if err != nil {
				return err
			}

			signed, err := authority.SignRequests(requests, cmp.Or(time.Duration(life), 365*24*time.Hour), time.Now())
			if err != nil {
				return errs.New(errs.InvalidArgument, "nothing was signed: %v", err)
			}
			for _, c := range signed {
				a.note("signed %s", describeCertificate(c))
			}

			text := string(pki.EncodeCertificates(signed...))
			return a.emit(map[string]string{"certificates": text}, func(*table) { fmt.Fprint(a.Stdout, text) })
		},
	}

	cmd.Flags().StringVar(&company.certificate, "ca-cert", "", "PEM file of the cluster's authority, followed by those above it")
	cmd.Flags().StringVar(&company.key, "ca-key", "", "PEM file of its private key")
	durationFlag(cmd.Flags(), &life, "ttl", "how long the certificates last, at most until the authority ends (default 8760h)")
	return cmd
}

func (a *app) clusterInstall() *cobra.Command {
	var node configFlags
	cmd := &cobra.Command{
		Use: "install FILE...", Short: "Give this node the certificates that were signed for it", Args: cobra.MinimumNArgs(1),
		Long: `Check the certificates that were signed for this machine's node and its doors, and put them into its data folder; - reads the standard
input. A node that runs takes them within seconds. Certificates of others in the files are left out.`,
		Example: signSteps,
		RunE: func(cmd *cobra.Command, files []string) error {
			a.offline = true
			text, err := a.readPEM(files)
			if err != nil {
				return err
			}
			applicant, settings, err := a.openApplicant(cmd, &node)
			if err != nil {
				return err
			}

			doorHost := ""
			if settings.TLS.CertFile == "" {
				doorHost = advertisedHost(settings)
			}
			installed, err := applicant.Install(text, doorHost)

			var lines []string
			for _, c := range installed {
				lines = append(lines, describeCertificate(c))
			}
			return a.answer(err, map[string][]string{"installed": lines}, func(*table) {
				fmt.Fprintln(a.Stdout, "installed "+strings.Join(lines, "\ninstalled "))
			})
		},
	}

	node.add(a, cmd)
	return cmd
}

func describeCertificate(c *x509.Certificate) string {
	until := c.NotAfter.UTC().Format(time.DateOnly)
	if who, _ := pki.HolderOf(c); who.Role == pki.Node {
		return fmt.Sprintf("node %q of cluster %s, until %s", who.Name, who.Cluster, until)
	}
	return fmt.Sprintf("the doors of %q as %s, until %s", c.Subject.CommonName, strings.Join(pki.NamesOf(c), ", "), until)
}

// maxPEMBytes bounds a file of requests or certificates.
const maxPEMBytes = 1 << 20

// readPEM gives the texts of files, one after the other; "-" is the standard input.
func (a *app) readPEM(files []string) (all []byte, err error) {
	for _, name := range files {
		from := io.NopCloser(a.Stdin)
		if name != "-" {
			if from, err = os.Open(name); err != nil {
				return nil, errs.New(errs.InvalidArgument, "%v", err)
			}
		}

		text, err := io.ReadAll(io.LimitReader(from, maxPEMBytes+1))
		_ = from.Close() // it was only read
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "%v", err)
		}
		if len(text) > maxPEMBytes {
			return nil, errs.New(errs.TooLarge, "%s has more than 1 MiB: want a PEM file", name)
		}
		all = append(append(all, text...), '\n')
	}
	return all, nil
}
