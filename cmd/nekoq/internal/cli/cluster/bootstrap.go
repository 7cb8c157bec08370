package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/cmd/nekoq/internal/systemd"
	"nekoq/configs"
	"nekoq/internal/backup/inherited"
	"nekoq/scheduling/crontab"
	"nekoq/services/access/credentials"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// newNodeFlags holds the flags shared by init and join, which both create a node's data directory.
type newNodeFlags struct {
	dir, advertise string
	set            []string
}

func (n *newNodeFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&n.dir, "data-dir", "", "data directory to create (default nekoq-data)")
	f.StringVar(&n.advertise, "advertise", "", "host name or IP address at which others reach this node, without a port")
	f.StringArrayVar(&n.set, "set", nil, "setting to save in the data directory, as KEY=VALUE (repeatable)")
	_ = cmd.MarkFlagDirname("data-dir")
}

// findDir takes the directory from the file of NEKOQ_CONFIG, unless something else selects it. A new node does not
// default to the directory of the systemd service, because a machine with the package can also run other nodes.
func (n *newNodeFlags) findDir(a *invocation.State) {
	if n.dir != "" {
		return
	}
	dir, isSelected, err := serve.SelectedDir(a, "" /* file */, n.set)
	switch {
	case err != nil: // NEKOQ_CONFIG may name the file that is about to be written
	case isSelected && a.Getenv("NEKOQ_CONFIG", "") != "":
		n.dir = dir
	case !isSelected && systemd.IsInstalled() && os.Geteuid() == 0:
		a.Notef("note: the data directory is %s; for a node that nekoq.service runs, pass --data-dir %s", dir, systemd.DataDir)
	}
}

// loadSettings returns the new node's settings: cluster mode and the KEY=VALUE pairs in base, overridden
// by the flags.
func (n *newNodeFlags) loadSettings(a *invocation.State, base ...string) (*configs.Loaded, error) {
	src := configs.Source{Environ: a.Environ, Set: append(append([]string{"mode=cluster"}, base...), n.set...)}
	if n.dir != "" {
		src.Flags = append(src.Flags, configs.Flag{Name: "--data-dir", Key: "node.data_dir", Value: n.dir})
	}

	loaded, err := configs.Load(src)
	if err != nil {
		return loaded, err
	}
	return loaded, loaded.CheckSecrets(nil /* running */)
}

// listenSettings returns KEY=VALUE settings that make the listeners that are enabled by default reachable
// at host. They bind all interfaces, or only host if it is a loopback address, which no other machine can
// reach anyway.
func listenSettings(host string) []string {
	if net.ParseIP(host).IsLoopback() {
		return configs.ListenSettings(host)
	}
	return configs.ListenSettings("")
}

// outboundIP returns the local address of the default route, or 127.0.0.1 if there is none. Dialling UDP
// sends no packet.
func outboundIP() string {
	c, err := net.Dial("udp", "192.0.2.1:9") // an address reserved for documentation (RFC 5737)
	if err != nil {
		return "127.0.0.1"
	}
	defer c.Close()
	host, _, _ := net.SplitHostPort(c.LocalAddr().String())
	return host
}

// saveSettings writes the settings into the data directory, where `nekoq serve` finds them.
func saveSettings(l *configs.Loaded, heading string) error {
	if err := os.MkdirAll(l.Node.DataDir, 0o750); err != nil {
		return errs.DataFile("data directory "+l.Node.DataDir, err, "")
	}
	var text strings.Builder
	text.WriteString("# " + heading + "\n# `nekoq serve` reads this file; `nekoq settings print` explains every key.\n")
	if err := l.PrintSet(&text); err != nil {
		return err
	}
	path := filepath.Join(l.Node.DataDir, configs.FileName)
	if err := datafile.Replace(path, []byte(text.String())); err != nil {
		return errs.DataFile(path, err, "")
	}
	inherited.Remove(l.Node.DataDir)
	return nil
}

// NodeInfo is the output of init and join.
type NodeInfo struct {
	ClusterID string          `json:"cluster_id"`
	Node      string          `json:"node"`
	Address   string          `json:"address"`
	DataDir   string          `json:"data_dir"`
	RootToken string          `json:"root_token,omitempty"`
	Join      []trust.Invited `json:"join,omitempty"`
	Context   string          `json:"context,omitempty"`
	ByHand    bool            `json:"sign_by_hand,omitempty"`
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// startInstructions returns the remaining steps for starting the node. They include --data-dir unless it
// is defaultDir, because "nekoq serve" would otherwise start a LocalSwitch in defaultDir.
func (info *NodeInfo) startInstructions(defaultDir string) string {
	start := "nekoq serve"
	if info.DataDir != defaultDir {
		start += " --data-dir " + crontab.Quote(info.DataDir)
	}
	if systemd.Serves(info.DataDir) {
		start = systemd.StartCommand
	}
	if info.ByHand {
		return "Install its certificates and start it:\n\n" + signSteps + "\n  " + start + "\n"
	}
	return "Start it:\n\n  " + start + "\n"
}

func (a *app) clusterInit() *cobra.Command {
	var f Founding
	var ca caFlags
	cmd := &cobra.Command{
		Use: "init", Short: "Create a secure cluster with this machine as its first node", Args: cobra.NoArgs,
		Long: `Create a secure cluster with this machine as its first node. Generates a certificate authority (CA),
the user root, and single-use join tokens for the other nodes, valid for one day. Then start the
node with "nekoq serve", and the same --data-dir if you set one.`,
		Example: "  nekoq cluster init --nodes 3 --advertise 10.0.0.1",
		RunE: func(*cobra.Command, []string) error {
			a.Offline = true
			authority, err := ca.load()
			if err != nil {
				return err
			}

			f.authority = authority
			f.node.findDir(a.State)
			if err := f.Prepare(a.State); err != nil {
				return err
			}
			if err := a.EnterDataDir(f.founder.DataDir); err != nil {
				return err
			}

			if f.HasData {
				a.Notef("%s already holds data, which becomes the cluster's at the next start; if a server is running on it, stop that first",
					f.founder.DataDir)
			}
			out, err := f.Create(a.State)
			return a.PrintResponse(err, out, func(*output.Table) { f.Print(a.State, out) })
		},
	}
	f.Register(cmd)
	ca.register(cmd)
	return cmd
}

// Founding creates a cluster, for "cluster init" and "standby promote".
type Founding struct {
	// Defaults holds KEY=VALUE settings that the flags can override.
	Defaults []string
	// HasData says that the cluster continues with existing data. Prepare sets it if the directory has a state file.
	HasData bool

	node      newNodeFlags
	id        string
	nodes     int
	authority *pki.Authority

	settings *configs.Loaded // set by Prepare, like founder
	founder  trust.Founder
}

// Register adds the flags.
func (f *Founding) Register(cmd *cobra.Command) {
	f.node.register(cmd)
	cmd.Flags().StringVar(&f.id, "node-id", "n1", "ID of this node")
	cmd.Flags().IntVar(&f.nodes, "nodes", 3, "initial number of nodes")
}

// FindStandby returns the directory of the standby that becomes the node. Call it before Prepare.
func (f *Founding) FindStandby(a *invocation.State, cmd *cobra.Command) (dir string, err error) {
	if !cmd.Flags().Changed("data-dir") {
		f.node.dir, err = serve.FindDir(a, "" /* file */, f.node.set)
		return f.node.dir, err
	}
	if f.node.dir == "" {
		return "", errs.Invalid("--data-dir", "", "a directory")
	}
	return f.node.dir, nil
}

// UseDataDir replaces the value of --data-dir. Call it before Prepare.
func (f *Founding) UseDataDir(dir string) { f.node.dir = dir }

// BackupURL returns the new node's backup.url. Call it after Prepare.
func (f *Founding) BackupURL() string { return f.settings.Backup.URL }

// Prepare checks the flags and the data directory, and changes nothing.
func (f *Founding) Prepare(a *invocation.State) error {
	if f.nodes < 1 || f.nodes > 7 {
		return errs.Invalid("--nodes", f.nodes, "1 to 7; 3 and 5 are common, and more nodes can join later")
	}

	host := cmp.Or(f.node.advertise, a.Getenv("NEKOQ_NODE__ADVERTISE", ""), outboundIP())
	base := slices.Concat(listenSettings(host), f.Defaults, []string{"node.id=" + f.id, "node.advertise=" + host})
	l, err := f.node.loadSettings(a, base...)
	if err != nil {
		return err
	}

	if exists(filepath.Join(l.Node.DataDir, "state.db")) {
		f.HasData = true
	}
	if !f.HasData && l.Origin("warehouse.compact_mode") == "default" { // existing data keeps its history
		base = append(base, "warehouse.compact_mode=periodic", "warehouse.compact_retention="+l.Warehouse.CompactRetention.String())
	}

	address := l.Cluster.Peer.Advertise // loading the settings has added the port
	if f.settings, err = f.node.loadSettings(a, append(base, "cluster.peers="+f.id+"="+address)...); err != nil {
		return err
	}

	f.founder = trust.Founder{DataDir: l.Node.DataDir, NodeID: f.id, Address: address, Authority: f.authority}
	for i := 2; i <= f.nodes; i++ {
		f.founder.Others = append(f.founder.Others, "n"+strconv.Itoa(i))
	}
	if err := f.founder.Check(); err != nil {
		return err
	}
	return a.CheckNewContext(l.Node.DataDir)
}

// Inherit takes over the settings of a backup's original, unless the flags have set them. Call it after Prepare.
func (f *Founding) Inherit(settings []string) error { return f.settings.Inherit(settings) }

// Create writes the settings and the secrets of the first node.
func (f *Founding) Create(a *invocation.State) (info *NodeInfo, err error) {
	if err := saveSettings(f.settings, "The first node of a cluster, created by `nekoq cluster init`."); err != nil {
		return nil, err
	}

	info = &NodeInfo{Node: f.id, Address: f.founder.Address, DataDir: f.founder.DataDir}
	info.RootToken, f.founder.RootToken, f.founder.RootHash = credentials.NewToken()
	f.founder.Now = time.Now()
	if info.ClusterID, info.Join, err = f.founder.Found(); err != nil {
		return nil, err
	}
	info.ByHand = f.founder.SignsByHand()
	info.Context = a.SaveCluster(&f.settings.Config, info.RootToken)

	if f.settings.Origin("warehouse.compact_mode") == "default" {
		a.Notef("note: the existing keys keep their whole history, which grows until it is compacted; " +
			"to compact it as a new cluster does, set warehouse.compact_mode = \"periodic\" before the first start")
	}
	return info, nil
}

// Print prints the next steps.
func (f *Founding) Print(a *invocation.State, info *NodeInfo) {
	out := a.Stdout
	fmt.Fprintf(out, "Created node %s of the new cluster %s, advertised at %s. %s\n",
		info.Node, info.ClusterID, info.Address, info.startInstructions(a.DataDir()))

	if len(info.Join) > 0 {
		join, flags, nextStep := "nekoq cluster join", "", "`nekoq serve`"
		if systemd.Serves(info.DataDir) {
			join, flags, nextStep = "sudo -u nekoq "+join, " --data-dir "+systemd.DataDir, "`"+systemd.StartCommand+"`"
		}
		if info.ByHand {
			nextStep = "the same steps"
		}
		fmt.Fprintf(out, "On each other machine, run one of these commands and then %s. The tokens are valid for one day:\n\n", nextStep)
		if url := f.settings.Backup.URL; url != "" { // whichever node leads uploads the backups
			flags += " --set " + crontab.Quote("backup.url="+url)
		}
		if deny := f.settings.Outgoing.Deny; len(deny) > 0 { // and makes the outgoing requests
			flags += " --set " + crontab.Quote("outgoing.deny="+strings.Join(deny, ","))
		}
		if allow := f.settings.Outgoing.Allow; len(allow) > 0 {
			flags += " --set " + crontab.Quote("outgoing.allow="+strings.Join(allow, ","))
		}
		for _, i := range info.Join {
			fmt.Fprintf(out, "  %s %s%s\n", join, i.Token, flags)
		}
		fmt.Fprintln(out)
	}

	fmt.Fprintf(out, "API token of the superuser root (shown only once):\n\n  %s\n", info.RootToken)
	if info.Context != "" {
		fmt.Fprintf(out, "\nIt is saved in context %q, which is now current; see `nekoq context --help`.\n", info.Context)
	}
	fmt.Fprintf(out, "It also works in the portal. For the SDKs, and for the CLI elsewhere, set NEKOQ_ENDPOINTS=%s and NEKOQ_TOKEN,\n"+
		"and point NEKOQ_CA to a copy of secrets/ca.pem from the data directory.\n", f.settings.NativeAdvertise())
}

// joinTimeout is the default timeout of a join. The cluster may have to elect a leader first.
const joinTimeout = 30 * time.Second

func (a *app) clusterJoin() *cobra.Command {
	var n newNodeFlags
	cmd := &cobra.Command{
		Use: "join TOKEN", Short: "Join this machine to a cluster", Args: cobra.ExactArgs(1),
		Long: `Join this machine to a cluster with a token from "nekoq cluster init" or "nekoq cluster invite"; -
reads the token from standard input. Then start the node with "nekoq serve", and the same
--data-dir if you set one. The node votes once it has caught up, unless it was invited as a read
replica. If the command is interrupted, run it again with the same token.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Offline = true
			token, err := a.readToken(args[0])
			if err != nil {
				return err
			}

			timeout := joinTimeout
			if cmd.Flags().Changed("timeout") {
				timeout = a.Timeout
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			n.findDir(a.State)
			out, err := a.join(ctx, &n, token)
			return a.PrintResponse(err, out, func(*output.Table) {
				fmt.Fprintf(a.Stdout, "Joined as node %s of cluster %s, advertised at %s. %s",
					out.Node, out.ClusterID, out.Address, out.startInstructions(a.DataDir()))
			})
		},
	}
	n.register(cmd)
	return cmd
}

// join redeems a token, and writes the data directory of the new node.
func (a *app) join(ctx context.Context, n *newNodeFlags, token pki.JoinToken) (*NodeInfo, error) {
	provisional, err := n.loadSettings(a.State, "node.id=new", "node.advertise=localhost")
	if err != nil {
		return nil, err
	}
	if err := a.EnterDataDir(provisional.Node.DataDir); err != nil {
		return nil, err
	}

	_, port, _ := net.SplitHostPort(provisional.Cluster.Peer.Listen)
	j := trust.Joiner{
		DataDir: provisional.Node.DataDir, Token: token, Host: cmp.Or(n.advertise, a.Getenv("NEKOQ_NODE__ADVERTISE", "")), Port: port,
		Software: a.Version, Now: time.Now, Waits: func(why string) { a.Notef("waiting for the cluster: %s", why) },
	}
	grant, host, err := j.Join(ctx)
	if err != nil {
		return nil, err
	}

	l, err := n.loadSettings(a.State,
		append(slices.Concat(grant.Settings, listenSettings(host)),
			"node.id="+grant.Node, "node.advertise="+host, "cluster.join="+strings.Join(token.Addresses, ","))...)
	if err != nil {
		return nil, err
	}
	if err := saveSettings(l, "A node of cluster "+grant.ClusterID+", created by `nekoq cluster join`."); err != nil {
		return nil, err
	}
	if err := j.Keep(grant); err != nil {
		return nil, err
	}
	a.AddNode(grant.ClusterID, l.NativeAdvertise())

	return &NodeInfo{
		ClusterID: grant.ClusterID,
		Node:      grant.Node,
		Address:   l.Cluster.Peer.Advertise,
		DataDir:   l.Node.DataDir,
		ByHand:    grant.SignsByHand(),
	}, nil
}

// readToken parses a join token. For "-" it reads standard input, which keeps the token out of the process list.
func (a *app) readToken(text string) (pki.JoinToken, error) {
	if text == "-" {
		b, err := io.ReadAll(io.LimitReader(a.Stdin, 64<<10))
		if err != nil {
			return pki.JoinToken{}, errs.New(errs.InvalidArgument, "cannot read the join token from standard input: %v", err)
		}
		text = string(b)
	}
	// The user may have pasted the whole join command.
	if at := strings.LastIndex(text, pki.TokenPrefix); at > 0 {
		text, _, _ = strings.Cut(text[at:], " --")
	}
	t, err := pki.ParseJoinToken(text)
	if err != nil {
		return t, errs.New(errs.InvalidArgument, "%v", err)
	}
	return t, nil
}
