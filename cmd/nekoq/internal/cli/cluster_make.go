package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/configs"
	"nekoq/services/access/credentials"
	"nekoq/services/datafile"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// newNode is what the commands have in common that make the data folder of a node.
type newNode struct {
	dir, advertise string
	set            []string
}

func (n *newNode) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&n.dir, "data-dir", "", "folder of the data; default nekoq-data, where `nekoq serve` looks for it")
	f.StringVar(&n.advertise, "advertise", "", "host name or IP address at which others reach this node, without a port")
	f.StringArrayVar(&n.set, "set", nil, "key=value, a setting that is kept in the folder; may be given again")
	_ = cmd.MarkFlagDirname("data-dir")
}

// settings gives those of the node: what every node of a secure cluster has, then what was set here.
func (n *newNode) settings(a *app, own ...string) (*configs.Loaded, error) {
	src := configs.Source{Environ: a.Environ, Set: append(append([]string{"mode=cluster"}, own...), n.set...)}
	if n.dir != "" {
		src.Flags = append(src.Flags, configs.Flag{Name: "--data-dir", Key: "node.data_dir", Value: n.dir})
	}
	return configs.Load(src)
}

// listens gives the settings by which the ports that are open by default can be reached at a host. One
// that is a loopback address is listened on alone, since only this machine reaches it.
func listens(host string) (out []string) {
	on := ""
	if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
		on = host
	}
	for _, s := range (&configs.Loaded{Config: configs.Default()}).List() {
		_, port, err := net.SplitHostPort(strings.Trim(s.Default, `"`))
		if err == nil && strings.HasSuffix(s.Key, ".listen") {
			out = append(out, s.Key+"="+net.JoinHostPort(on, port))
		}
	}
	return out
}

// ownAddress is the address of this machine on the way to others. Nothing is sent.
func ownAddress() string {
	c, err := net.Dial("udp", "192.0.2.1:9") // of the documentation's network
	if err != nil {
		return "127.0.0.1"
	}
	defer c.Close()
	host, _, _ := net.SplitHostPort(c.LocalAddr().String())
	return host
}

// saveSettings writes the settings into the data folder, where `nekoq serve` finds them.
func saveSettings(l *configs.Loaded, heading string) error {
	if err := os.MkdirAll(l.Node.DataDir, 0o750); err != nil {
		return errs.File("the data folder "+l.Node.DataDir, err, "")
	}
	var text strings.Builder
	text.WriteString("# " + heading + "\n# `nekoq serve` reads this file; `nekoq settings print` explains every key.\n")
	if err := l.PrintSet(&text); err != nil {
		return err
	}
	path := filepath.Join(l.Node.DataDir, configs.FileName)
	if err := datafile.Replace(path, []byte(text.String())); err != nil {
		return errs.File(path, err, "")
	}
	return nil
}

// made is what init and join tell.
type made struct {
	ClusterID string          `json:"cluster_id"`
	Node      string          `json:"node"`
	Address   string          `json:"address"`
	DataDir   string          `json:"data_dir"`
	RootToken string          `json:"root_token,omitempty"`
	Join      []trust.Invited `json:"join,omitempty"`
	ByHand    bool            `json:"sign_by_hand,omitempty"`
}

// howToStart says what is left to do on the node's machine.
func (m *made) howToStart() string {
	if m.ByHand {
		return "Give it its certificates, and start it:\n\n" + signSteps + "\n  nekoq serve\n"
	}
	return "Start it:\n\n  nekoq serve\n"
}

func (a *app) clusterInit() *cobra.Command {
	var (
		n       newNode
		id      string
		nodes   int
		company authorityFiles
	)
	cmd := &cobra.Command{
		Use: "init", Short: "Make a new cluster on this machine, and say how the other nodes join", Args: cobra.NoArgs,
		Long: `Make a new cluster, with this machine as its first node: an authority for the certificates of nodes and doors, the user root, and
join tokens for the other nodes. They last a day and work once. Start the node with "nekoq serve" afterwards, which needs no arguments.`,
		Example: "  nekoq cluster init --nodes 3 --advertise 10.0.0.1",
		RunE: func(*cobra.Command, []string) error {
			a.offline = true
			if nodes < 1 || nodes > 7 {
				return errs.Invalid("--nodes", nodes, "1 to 7; 3 and 5 are common, and more may join later")
			}
			authority, err := company.load()
			if err != nil {
				return err
			}

			host := cmp.Or(n.advertise, a.getenv("NEKOQ_NODE__ADVERTISE", ""), ownAddress())
			own := append(listens(host), "node.id="+id, "node.advertise="+host)
			l, err := n.settings(a, own...)
			if err != nil {
				return err
			}
			address := l.Cluster.Peer.Advertise // with its port
			l, err = n.settings(a, append(own, "cluster.peers="+id+"="+address)...)
			if err != nil {
				return err
			}

			token, tokenID, hash := credentials.NewToken()
			f := trust.Founder{DataDir: l.Node.DataDir, NodeID: id, Address: address, RootToken: tokenID, RootHash: hash, Now: time.Now(), Authority: authority}
			for i := 2; i <= nodes; i++ {
				f.Others = append(f.Others, "n"+strconv.Itoa(i))
			}
			if err := f.Check(); err != nil {
				return err
			}
			if err := saveSettings(l, "The first node of a cluster, made by `nekoq cluster init`."); err != nil {
				return err
			}
			cluster, invited, err := f.Found()
			if err != nil {
				return err
			}

			out := made{ClusterID: cluster, Node: id, Address: address, DataDir: l.Node.DataDir, RootToken: token, Join: invited, ByHand: company.byHand}
			saved := a.keepLogin(cluster, token)
			return a.emit(out, func(*table) { a.printMade(&out, saved) })
		},
	}
	n.flags(cmd)
	company.flags(cmd)
	cmd.Flags().StringVar(&id, "node-id", "n1", "id of this node")
	cmd.Flags().IntVar(&nodes, "nodes", 3, "how many nodes the cluster is to begin with")
	return cmd
}

func (a *app) printMade(m *made, saved string) {
	out := a.Stdout
	fmt.Fprintf(out, "This is node %s of the new cluster %s, for others at %s. %s\n", m.Node, m.ClusterID, m.Address, m.howToStart())
	if len(m.Join) > 0 {
		then := "`nekoq serve`"
		if m.ByHand {
			then = "the same steps"
		}
		fmt.Fprintf(out, "On each other machine run one of these lines, and then %s. They last a day:\n\n", then)
		for _, i := range m.Join {
			fmt.Fprintf(out, "  nekoq cluster join %s\n", i.Token)
		}
		fmt.Fprintln(out)
	}
	fmt.Fprintf(out, "The token of the user root, who may do everything. It is shown only here:\n\n  %s\n", m.RootToken)
	if saved != "" {
		fmt.Fprintf(out, "\nYou are logged in with it for commands in this folder (%s).\n", saved)
	}
	fmt.Fprintln(out, "The portal takes it too. Elsewhere, set NEKOQ_TOKEN, NEKOQ_ENDPOINTS, and NEKOQ_CA to a copy of secrets/ca.pem from the data folder.")
}

// joinTime is how long a join may take: the cluster may have to find its leader first.
const joinTime = 30 * time.Second

func (a *app) clusterJoin() *cobra.Command {
	var n newNode
	cmd := &cobra.Command{
		Use: "join TOKEN", Short: "Make this machine a node of a cluster", Args: cobra.ExactArgs(1),
		Long: `Make this machine a node of the cluster that the token is for. "nekoq cluster init" and "nekoq cluster invite" give tokens; - reads
one from the standard input. Start the node with "nekoq serve" afterwards, which needs no arguments. It takes part without a vote until it
has caught up. If the command was cut off, run it again with the same token.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.offline = true
			token, err := a.readToken(args[0])
			if err != nil {
				return err
			}
			first, err := n.settings(a, "node.id=new", "node.advertise=localhost")
			if err != nil {
				return err
			}

			_, port, _ := net.SplitHostPort(first.Cluster.Peer.Listen)
			j := trust.Joiner{
				DataDir: first.Node.DataDir, Token: token, Host: cmp.Or(n.advertise, a.getenv("NEKOQ_NODE__ADVERTISE", "")), Port: port,
				Software: a.Version, Now: time.Now, Waits: func(why string) { a.note("waiting for the cluster: %s", why) },
			}
			wait := joinTime
			if cmd.Flags().Changed("timeout") {
				wait = a.timeout
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), wait)
			defer cancel()
			grant, host, err := j.Join(ctx)
			if err != nil {
				return err
			}

			l, err := n.settings(a, append(listens(host), "node.id="+grant.Node, "node.advertise="+host, "cluster.join="+strings.Join(token.Addresses, ","))...)
			if err != nil {
				return err
			}
			if err := saveSettings(l, "A node of cluster "+grant.ClusterID+", which it joined by `nekoq cluster join`."); err != nil {
				return err
			}
			if err := j.Keep(grant); err != nil {
				return err
			}
			out := made{ClusterID: grant.ClusterID, Node: grant.Node, Address: l.Cluster.Peer.Advertise, DataDir: l.Node.DataDir, ByHand: grant.SignsByHand()}
			return a.emit(out, func(*table) {
				fmt.Fprintf(a.Stdout, "This is node %s of cluster %s now, for others at %s. %s", out.Node, out.ClusterID, out.Address, out.howToStart())
			})
		},
	}
	n.flags(cmd)
	return cmd
}

// readToken reads a join token; "-" is the standard input, which no list of processes shows.
func (a *app) readToken(text string) (pki.JoinToken, error) {
	if text == "-" {
		b, err := io.ReadAll(io.LimitReader(a.Stdin, 64<<10))
		if err != nil {
			return pki.JoinToken{}, errs.New(errs.InvalidArgument, "the join token cannot be read from the standard input: %v", err)
		}
		text = string(b)
	}
	// The whole line may have been pasted.
	if at := strings.LastIndex(text, pki.TokenPrefix); at > 0 {
		text = text[at:]
	}
	t, err := pki.ParseJoinToken(text)
	if err != nil {
		return t, errs.New(errs.InvalidArgument, "%v", err)
	}
	return t, nil
}

// ownFolder is the data folder of the node that `nekoq serve` starts here without arguments.
func (a *app) ownFolder() string {
	return a.getenv("NEKOQ_NODE__DATA_DIR", configs.Default().Node.DataDir)
}

// settingsFile is the file of settings in a data folder, "" where there is none.
func settingsFile(dir string) string {
	path := filepath.Join(dir, configs.FileName)
	if _, err := os.Stat(path); dir == "" || err != nil {
		return ""
	}
	return path
}

// loginsFile is where the commands of a person keep tokens, by the ids of clusters.
func (a *app) loginsFile() string {
	dir := a.getenv("XDG_CONFIG_HOME", "")
	if home := a.getenv("HOME", ""); dir == "" && home != "" {
		dir = filepath.Join(home, ".config")
	}
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "nekoq", "logins.json")
}

// keepLogin remembers a token for the commands of this person. It gives the name of the file, "" where it
// can't be written: the token is shown in any case.
func (a *app) keepLogin(cluster, token string) string {
	path := a.loginsFile()
	if path == "" {
		return ""
	}
	logins := map[string]string{}
	if err := datafile.LoadJSON(path, &logins); err != nil && !errors.Is(err, os.ErrNotExist) {
		return ""
	}
	logins[cluster] = token
	if os.MkdirAll(filepath.Dir(path), 0o700) != nil || datafile.SaveJSON(path, logins) != nil {
		return ""
	}
	return path
}

// useOwnNode lets the commands on the machine of a node find it without flags: its address, the authority
// of its certificate, and the token that init has kept. They are not used for other servers.
func (a *app) useOwnNode() {
	dir := a.ownFolder()
	file := settingsFile(dir)
	if file == "" {
		return
	}
	l, _ := configs.Load(configs.Source{File: file, Environ: a.Environ}) // its mistakes are for serve to tell
	if l.Mode != configs.ModeCluster {
		return
	}
	a.endpoints = []string{l.NativeAdvertise()}
	if a.ca == "" && l.TLS.ModeOf("native", !l.Insecure) != tlsdoor.Off {
		a.ca = cmp.Or(l.TLS.CertFile, filepath.Join(dir, trust.Folder, trust.AuthorityFile))
	}

	cluster := trust.ClusterOf(dir)
	if cluster == "" || a.user != "" || a.token != "" {
		return
	}
	logins := map[string]string{}
	if path := a.loginsFile(); path != "" && datafile.LoadJSON(path, &logins) == nil {
		a.token = logins[cluster]
	}
}
