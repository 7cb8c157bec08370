package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/sleep"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/seal"
)

func (a *app) clusterInvite() *cobra.Command {
	var r api.InviteRequest
	cmd := &cobra.Command{
		Use: "invite [ID]", Short: "Invite a node and print its join command", Args: cobra.MaximumNArgs(1),
		Long: `Invite a node and print its join command. ID defaults to the next free one of n1, n2 and so on. The
join token is single-use and shown only once. It replaces any earlier invitation for the node.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) > 0 {
				r.ID = args[0]
			}

			i, err := client.Call(ctx, c, &api.Invite, &r)
			return a.PrintResponse(err, i, func(*output.Table) {
				fmt.Fprintf(a.Stdout, "Run this on the machine of the new node %s", i.ID)
				if i.Token != "" {
					fmt.Fprintf(a.Stdout, " before %s, and then `nekoq serve`", i.Expires.UTC().Format(time.RFC3339))
				} else if r.Host == "" {
					fmt.Fprint(a.Stdout, ", replacing HOST with its address")
				}
				fmt.Fprintf(a.Stdout, ":\n\n  %s\n", i.Line)
			})
		}),
	}

	cmd.Flags().StringVar(&r.Host, "host", "", "host name or IP address of the new node, if it cannot detect its own")
	syntax.DurationFlag(cmd.Flags(), &r.TTL, "ttl", "lifetime of the join token (default 24h)")
	return cmd
}

// followSecurity prints each step of a change until it has ended.
func (a *app) followSecurity(ctx context.Context, c *client.Client, r *api.SecurityRequest, done func(*api.Security) bool) error {
	s, err := client.Call(ctx, c, &api.ChangeSecurity, r)
	said := ""
	for ; err == nil; s, err = client.Call(ctx, c, &api.GetSecurity, &operation.Empty{}) {
		if done(s) {
			return a.Print(s, func(t *output.Table) { securityTable(t, s) })
		}
		if now := "waiting for " + s.WaitsFor; s.WaitsFor != "" && now != said {
			said = now
			fmt.Fprintln(a.Stderr, "nekoq: "+now)
		}
		if !sleep.For(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
	return err
}

// isSettled tells whether a change waits for nothing, or only for certificates that are signed by hand.
func isSettled(s *api.Security) bool {
	isBehind := func(n api.NodeCertificate) bool { return n.Behind }
	return (s.WaitsFor == "" || s.Authorities[len(s.Authorities)-1].ByHand) && !slices.ContainsFunc(s.Nodes, isBehind)
}

func securityTable(t *output.Table, s *api.Security) {
	t.Row("phase", s.Phase)
	if s.WaitsFor != "" {
		t.Row("waiting for", s.WaitsFor)
	}
	if s.Key != "" {
		t.Row("cluster key", s.Key)
	}

	for _, one := range s.Authorities {
		note := "until " + one.Until.UTC().Format(time.DateOnly)
		if one.Signs {
			note += ", signing"
		}
		if one.ByHand {
			note += ", offline key"
		}
		if !one.Leaves.IsZero() {
			note += ", retires on " + one.Leaves.UTC().Format(time.DateOnly)
		}
		t.Row("ca", one.Pin, note, one.Subject)
	}
	for _, n := range s.Nodes {
		t.Row("node", n.ID, fmt.Sprintf("until %s, signed by %.8s", n.Until.UTC().Format(time.DateOnly), n.Authority))
	}

	for _, i := range s.Invitations {
		note := "until " + i.Expires.UTC().Format(time.RFC3339)
		if i.Used {
			note = "joined"
		}
		t.Row("invitation", i.ID, note)
	}
}

func (a *app) clusterSecure() *cobra.Command {
	return &cobra.Command{
		Use: "secure", Short: "Enable TLS between the nodes of an insecure cluster, without downtime", Args: cobra.NoArgs,
		Long: `Secure an insecure cluster without downtime: the nodes receive certificates, switch to TLS, and then
reject plaintext from each other. Each step waits for all nodes, so all must be up. Afterwards,
remove "insecure" from the settings. Enable authentication separately with "nekoq auth enable".`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			err := a.followSecurity(ctx, c, &api.SecurityRequest{Change: "secure"}, func(s *api.Security) bool { return s.Phase == "secure" })
			if err == nil {
				a.Notef("the client listeners are unchanged; `nekoq cluster attention` lists the remaining steps")
			}
			return err
		}),
	}
}

// authorityFiles name an authority that a company has issued.
type authorityFiles struct {
	certificate, key string
	byHand           bool
}

func (f *authorityFiles) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.certificate, "ca-cert", "", "PEM file with a CA certificate that your organisation issued for this cluster, followed by its chain")
	cmd.Flags().StringVar(&f.key, "ca-key", "", "PEM file with the private key of the CA; every node stores it, encrypted with the cluster key")
	cmd.Flags().BoolVar(&f.byHand, "sign-by-hand", false, "keep the CA key offline, and sign and renew certificates with \"nekoq cluster sign\"")
}

// load gives the authority for a cluster, nil where none is named.
func (f *authorityFiles) load() (*pki.Authority, error) {
	if *f == (authorityFiles{}) {
		return nil, nil
	}
	if f.certificate == "" || f.byHand == (f.key != "") {
		return nil, errs.New(errs.InvalidArgument, "--ca-cert requires either --ca-key, which the nodes store, or --sign-by-hand")
	}

	certificates, key, err := f.read()
	if err != nil {
		return nil, err
	}
	if f.byHand {
		return trust.OutsideAuthority(string(certificates), time.Now())
	}
	return trust.ImportAuthority(string(certificates), string(key), time.Now())
}

// loadSigner gives the authority for signing by hand.
func (f *authorityFiles) loadSigner() (*pki.Authority, error) {
	if f.certificate == "" || f.key == "" {
		return nil, errs.New(errs.InvalidArgument, "both --ca-cert and --ca-key are required")
	}
	certificates, key, err := f.read()
	if err != nil {
		return nil, err
	}

	authority, err := pki.ReadSigner(certificates, key, time.Now())
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "cannot use the CA: %v; to replace an expired CA, see docs/runbooks.md", err)
	}
	return authority, nil
}

func (f *authorityFiles) read() (certificates, key []byte, err error) {
	if certificates, err = os.ReadFile(f.certificate); err != nil {
		return nil, nil, errs.New(errs.InvalidArgument, "--ca-cert: %v", err)
	}
	if f.key == "" {
		return certificates, nil, nil
	}
	if key, err = os.ReadFile(f.key); err != nil {
		return nil, nil, errs.New(errs.InvalidArgument, "--ca-key: %v", err)
	}
	return certificates, key, nil
}

// addTo puts the authority into a request, if one is named.
func (f *authorityFiles) addTo(r *api.SecurityRequest) error {
	authority, err := f.load()
	if authority == nil {
		return err
	}
	r.Certificate, r.ByHand = string(pki.EncodeCertificates(authority.Chain...)), f.byHand
	if f.byHand {
		return nil
	}

	key, err := authority.Key()
	r.Key = string(key)
	return err
}

func (a *app) clusterCA() *cobra.Command {
	cmd := &cobra.Command{Use: "ca", Short: "Manage the certificate authority (CA) of the cluster", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	pem := false
	show := &cobra.Command{
		Use: "show", Short: "Show the CAs, node certificates and any rotation in progress", Args: cobra.NoArgs,
		Example: "  nekoq cluster ca show --pem > nekoq-ca.pem      # for clients",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
			if err != nil || !pem {
				return a.PrintResponse(err, s, func(t *output.Table) { securityTable(t, s) })
			}
			if len(s.Authorities) == 0 {
				return errs.New(errs.FailedPrecond, "this cluster has no certificates; secure it with `nekoq cluster secure`")
			}
			for _, one := range s.Authorities {
				fmt.Fprint(a.Stdout, one.Certificate)
			}
			return nil
		}),
	}
	show.Flags().BoolVar(&pem, "pem", false, "print the CA certificates in PEM format, for clients")

	var company authorityFiles
	r := api.SecurityRequest{Change: "authority"}
	rotate := &cobra.Command{
		Use: "rotate", Short: "Rotate the CA without downtime", Args: cobra.NoArgs,
		Long: `Rotate the CA without downtime: all nodes first trust both CAs, then the new one starts signing.
Before the old CA is retired, clients need the new CA certificate ("nekoq cluster ca show --pem"),
and client certificates must be reissued.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := company.addTo(&r); err != nil {
				return err
			}

			err := a.followSecurity(ctx, c, &r, func(s *api.Security) bool {
				last := len(s.Authorities) - 1
				return last >= 0 && s.Authorities[last].Signs && isSettled(s)
			})
			if err == nil && r.ByHand {
				a.Notef("if clients trust only another organisation's root CA, give them the new root first. Then install the certificates of each node:\n\n%s", signSteps)
			}
			return err
		}),
	}
	syntax.DurationFlag(rotate.Flags(), &r.KeepOld, "after", "how long the old CA stays trusted after the nodes have switched (default 720h)")
	company.flags(rotate)
	rotate.Flags().BoolVar(&r.SelfSigned, "self-signed", false, "generate a self-signed CA, even though your organisation issued the current one")
	cmd.AddCommand(show, rotate)
	return cmd
}

func (a *app) clusterKey() *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Manage the cluster key, which encrypts secrets", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	dir := ""
	export := &cobra.Command{
		Use: "export", Short: "Print the cluster keys of the local node", Args: cobra.NoArgs,
		Long: `Print the cluster keys of the local node. The secrets in a backup cannot be decrypted without them.
Export them when you take the first backup, and store them separately.`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			a.Offline = true
			if dir == "" {
				if dir, err = a.keyDir(cmd.Flag("context").Changed); err != nil {
					return err
				}
			}
			path := filepath.Join(dir, trust.Folder, seal.FileName)
			text, err := os.ReadFile(path)
			if err != nil {
				return errs.File(path, err, "specify the data directory of a node with --data-dir")
			}
			keys := strings.Fields(string(text))
			return a.Print(map[string][]string{"keys": keys}, func(*output.Table) { fmt.Fprint(a.Stdout, string(text)) })
		},
	}
	export.Flags().StringVar(&dir, "data-dir", "", "data directory of the node (default: that of the context, or nekoq-data)")

	rotate := &cobra.Command{
		Use: "rotate", Short: "Rotate the cluster key; old keys still decrypt existing data", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error { return a.rotateKey(ctx, c) }),
	}
	cmd.AddCommand(export, rotate)
	return cmd
}

// keyDir returns the data directory of the cluster that other commands use here. The key of another
// cluster would go unnoticed until a restore fails.
func (a *app) keyDir(contextFlag bool) (string, error) {
	conn, err := a.Connection()
	switch {
	case err != nil:
		return "", err
	case conn.Name == "":
		return a.DataDir(), nil
	case conn.DataDir != "":
		return conn.DataDir, nil
	case contextFlag:
		return "", errs.New(errs.InvalidArgument, "context %q has no data directory on this machine; run this command on a node, with --data-dir", conn.Name)
	}
	a.Notef("these are the keys in %s, which may belong to another cluster than context %q; choose a node with --data-dir", a.DataDir(), conn.Name)
	return a.DataDir(), nil
}

func (a *app) rotateKey(ctx context.Context, c *client.Client) error {
	before, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
	if err != nil {
		return err
	}
	return a.followSecurity(ctx, c, &api.SecurityRequest{Change: "key"}, func(s *api.Security) bool { return s.Key != before.Key && isSettled(s) })
}

// replaceSecrets replaces what a stolen data folder can sign with. The cluster key is first, since it seals
// the others. Log-ins end before the authority changes, after which this client can't connect again.
func (a *app) replaceSecrets(ctx context.Context, c *client.Client) error {
	if err := a.rotateKey(ctx, c); err != nil {
		a.Notef("the stolen data directory can still sign. Run `nekoq cluster key rotate`, `nekoq auth rotate --now` and `nekoq cluster ca rotate --after 1s`")
		return err
	}

	_, logins := client.Call(ctx, c, &access.RotateSigningKey, &access.RotateRequest{Now: true})
	if logins != nil {
		a.Notef("the stolen data directory can still sign sessions. As root, run `nekoq auth rotate --now`")
	}
	a.Notef("the data directory also contains service account keys and all secrets; replace those manually")
	return cmp.Or(a.replaceAuthority(ctx, c), logins)
}

// replaceAuthority makes a new authority. The old ones leave as soon as the nodes have.
func (a *app) replaceAuthority(ctx context.Context, c *client.Client) error {
	s, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Authorities, func(one api.Authority) bool { return !one.ByHand }) {
		a.Notef("the CA is unchanged, because no node has its key. Clients and new nodes accept the removed node's certificates until they expire; " +
			"switch to another CA with `nekoq cluster ca rotate`, and have this one revoked")
		return nil
	}

	now := operation.Duration(time.Nanosecond)
	return a.followSecurity(ctx, c, &api.SecurityRequest{Change: "authority", KeepOld: now, SelfSigned: true}, func(s *api.Security) bool {
		return len(s.Authorities) == 1 && s.Authorities[0].Signs && s.WaitsFor == ""
	})
}
