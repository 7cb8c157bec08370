package cli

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
		Use: "invite [ID]", Short: "Invite a new node, and print the command by which it joins", Args: cobra.MaximumNArgs(1),
		Long: `Invite a new node, and print the command by which it joins. Without ID it gets the next free one of n1, n2, … The command has a token
that works once and is shown only here. An earlier invitation of the same node ends.`,
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) > 0 {
				r.ID = args[0]
			}

			i, err := client.Call(ctx, c, &api.Invite, &r)
			return a.answer(err, i, func(*table) {
				fmt.Fprintf(a.Stdout, "Run this on the machine of the new node %s", i.ID)
				if i.Token != "" {
					fmt.Fprintf(a.Stdout, " before %s, and then `nekoq serve`", i.Expires.UTC().Format(time.RFC3339))
				} else if r.Host == "" {
					fmt.Fprint(a.Stdout, ", with its own address for HOST")
				}
				fmt.Fprintf(a.Stdout, ":\n\n  %s\n", i.Line)
			})
		}),
	}

	cmd.Flags().StringVar(&r.Host, "host", "", "host name or IP address of the new node, where it doesn't know that by itself")
	durationFlag(cmd.Flags(), &r.TTL, "ttl", "how long the token lasts (default 24h)")
	return cmd
}

// followSecurity prints each step of a change until it has ended.
func (a *app) followSecurity(ctx context.Context, c *client.Client, r *api.SecurityRequest, done func(*api.Security) bool) error {
	s, err := client.Call(ctx, c, &api.ChangeSecurity, r)
	said := ""
	for ; err == nil; s, err = client.Call(ctx, c, &api.GetSecurity, &operation.Empty{}) {
		if done(s) {
			return a.emit(s, func(t *table) { securityTable(t, s) })
		}
		if now := "waits for " + s.WaitsFor; s.WaitsFor != "" && now != said {
			said = now
			fmt.Fprintln(a.Stderr, "nekoq: "+now)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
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

func securityTable(t *table, s *api.Security) {
	t.row("phase", s.Phase)
	if s.WaitsFor != "" {
		t.row("waits for", s.WaitsFor)
	}
	if s.Key != "" {
		t.row("cluster key", s.Key)
	}

	for _, one := range s.Authorities {
		note := "until " + one.Until.UTC().Format(time.DateOnly)
		if one.Signs {
			note += ", signs"
		}
		if one.ByHand {
			note += ", its key is outside"
		}
		if !one.Leaves.IsZero() {
			note += ", leaves on " + one.Leaves.UTC().Format(time.DateOnly)
		}
		t.row("authority", one.Pin, note, one.Subject)
	}
	for _, n := range s.Nodes {
		t.row("node", n.ID, fmt.Sprintf("until %s, signed by %.8s", n.Until.UTC().Format(time.DateOnly), n.Authority))
	}

	for _, i := range s.Invitations {
		note := "until " + i.Expires.UTC().Format(time.RFC3339)
		if i.Used {
			note = "has joined"
		}
		t.row("invitation", i.ID, note)
	}
}

func (a *app) clusterSecure() *cobra.Command {
	return &cobra.Command{
		Use: "secure", Short: "Give an insecure cluster certificates, without a stop", Args: cobra.NoArgs,
		Long: `Give an insecure cluster certificates, without a stop: the nodes get theirs, speak TLS with each other, and then take nothing else. Each
step waits until all members are through with the one before, so all must live. Take "insecure" out of the settings afterwards. Identities
are another matter: "nekoq auth enable".`,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			err := a.followSecurity(ctx, c, &api.SecurityRequest{Change: "secure"}, func(s *api.Security) bool { return s.Phase == "secure" })
			if err == nil {
				a.note("the doors for clients are as they were: `nekoq cluster attention` says what is left to do")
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
	cmd.Flags().StringVar(&f.certificate, "ca-cert", "", "PEM file of an authority that your company has issued for this cluster, followed by those above it")
	cmd.Flags().StringVar(&f.key, "ca-key", "", "PEM file of its private key, which every node then keeps, sealed with the cluster key")
	cmd.Flags().BoolVar(&f.byHand, "sign-by-hand", false, "in place of --ca-key: the key stays outside, and you sign and renew certificates (nekoq cluster sign)")
}

// load gives the authority for a cluster, nil where none is named.
func (f *authorityFiles) load() (*pki.Authority, error) {
	if *f == (authorityFiles{}) {
		return nil, nil
	}
	if f.certificate == "" || f.byHand == (f.key != "") {
		return nil, errs.New(errs.InvalidArgument, "give --ca-cert with either --ca-key, which the nodes keep, or --sign-by-hand")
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
		return nil, errs.New(errs.InvalidArgument, "--ca-cert and --ca-key: give both")
	}
	certificates, key, err := f.read()
	if err != nil {
		return nil, err
	}

	authority, err := pki.ReadSigner(certificates, key, time.Now())
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "the authority cannot be used: %v. docs/security.md says how a cluster leaves one that has ended", err)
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
	cmd := &cobra.Command{Use: "ca", Short: "See and change the authority that signs the certificates of nodes and doors", Args: cobra.NoArgs, RunE: help}
	pem := false
	show := &cobra.Command{
		Use: "show", Short: "Show how the nodes know each other, and what a change waits for", Args: cobra.NoArgs,
		Example: "  nekoq cluster ca show --pem > nekoq-ca.pem      # what clients need",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
			if err != nil || !pem {
				return a.answer(err, s, func(t *table) { securityTable(t, s) })
			}
			if len(s.Authorities) == 0 {
				return errs.New(errs.FailedPrecond, "this cluster has no certificates: secure it with `nekoq cluster secure`")
			}
			for _, one := range s.Authorities {
				fmt.Fprint(a.Stdout, one.Certificate)
			}
			return nil
		}),
	}
	show.Flags().BoolVar(&pem, "pem", false, "print the certificates of the authorities, for clients")

	var company authorityFiles
	r := api.SecurityRequest{Change: "authority"}
	rotate := &cobra.Command{
		Use: "rotate", Short: "Give the cluster another authority, without a stop", Args: cobra.NoArgs,
		Long: `Give the cluster another authority, without a stop: all nodes trust both, then the new one signs. Clients need its certificate
("nekoq cluster ca show --pem") before the old one leaves, and those with client certificates need new ones.`,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := company.addTo(&r); err != nil {
				return err
			}

			err := a.followSecurity(ctx, c, &r, func(s *api.Security) bool {
				last := len(s.Authorities) - 1
				return last >= 0 && s.Authorities[last].Signs && isSettled(s)
			})
			if err == nil && r.ByHand {
				a.note("if clients know only the root of another company's authority, give them this one's first. Then give each node its certificates:\n\n%s", signSteps)
			}
			return err
		}),
	}
	durationFlag(rotate.Flags(), &r.KeepOld, "after", "how long the old one stays trusted after the nodes have left it (default 720h)")
	company.flags(rotate)
	rotate.Flags().BoolVar(&r.SelfSigned, "self-signed", false, "let the cluster make one, though your company has issued the present one")
	cmd.AddCommand(show, rotate)
	return cmd
}

func (a *app) clusterKey() *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Keep and change the cluster key, which seals secrets", Args: cobra.NoArgs, RunE: help}
	dir := ""
	export := &cobra.Command{
		Use: "export", Short: "Print the cluster keys of this machine's node, to be kept beside its backups", Args: cobra.NoArgs,
		Long: `Print the cluster keys of this machine's node. They open the secrets in a backup, and nothing else does: keep them beside the first
one, and away from it.`,
		RunE: func(*cobra.Command, []string) error {
			a.offline = true
			if dir == "" {
				dir = a.ownFolder()
			}
			path := filepath.Join(dir, trust.Folder, seal.FileName)
			text, err := os.ReadFile(path)
			if err != nil {
				return errs.File(path, err, "name the data folder of a node with --data-dir")
			}
			keys := strings.Fields(string(text))
			return a.emit(map[string][]string{"keys": keys}, func(*table) { fmt.Fprint(a.Stdout, string(text)) })
		},
	}
	export.Flags().StringVar(&dir, "data-dir", "", "folder of the node's data; default nekoq-data")

	rotate := &cobra.Command{
		Use: "rotate", Short: "Give the cluster another key; the old ones still open what they have sealed", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error { return a.rotateKey(ctx, c) }),
	}
	cmd.AddCommand(export, rotate)
	return cmd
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
		a.note("the stolen folder can still sign. Run `nekoq cluster key rotate`, `nekoq auth rotate --now` and `nekoq cluster ca rotate --after 1s`")
		return err
	}

	_, logins := client.Call(ctx, c, &access.RotateSigningKey, &access.RotateRequest{Now: true})
	if logins != nil {
		a.note("the stolen folder can still sign log-ins. Have root run `nekoq auth rotate --now`")
	}
	a.note("the folder also has the keys of service accounts and all secrets: replace those yourself")
	return cmp.Or(a.replaceAuthority(ctx, c), logins)
}

// replaceAuthority makes a new authority. The old ones leave as soon as the nodes have.
func (a *app) replaceAuthority(ctx context.Context, c *client.Client) error {
	s, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Authorities, func(one api.Authority) bool { return !one.ByHand }) {
		a.note("the authority stays, since no node has its key. Clients and new nodes take the removed node's certificates until they end: " +
			"go to another authority with `nekoq cluster ca rotate`, and have this one revoked")
		return nil
	}

	now := operation.Duration(time.Nanosecond)
	return a.followSecurity(ctx, c, &api.SecurityRequest{Change: "authority", KeepOld: now, SelfSigned: true}, func(s *api.Security) bool {
		return len(s.Authorities) == 1 && s.Authorities[0].Signs && s.WaitsFor == ""
	})
}
