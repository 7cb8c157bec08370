package invocation

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/contextfile"
	"nekoq/configs"
	"nekoq/internal/endpoints"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
)

// Connection holds the endpoints and credentials that a command uses.
type Connection struct {
	contextfile.Context
	// Name is the stored context in use, or "" if there is none.
	Name string
	// Source says what selected the context or the endpoints.
	Source string
}

// Connection returns the result of ResolveConnection.
func (s *State) Connection() (Connection, error) { return s.conn, s.connErr }

// FlagSettings returns the connection flags that were given, without the environment.
func (s *State) FlagSettings() contextfile.Context { return s.flags }

// ResolveConnection computes the connection from the flags, the environment and the stored contexts. An
// error in the contexts is deferred until the command connects, because some commands with connection
// flags never do.
func (s *State) ResolveConnection(cmd *cobra.Command) error {
	if cmd.Flag("endpoints") == nil {
		s.Offline = true
		return nil
	}
	if s.Timeout <= 0 {
		return errs.Invalid("--timeout", s.Timeout, "a duration above 0, such as 5s (also set by NEKOQ_TIMEOUT)")
	}

	// An empty value is usually an unset shell variable, and must not select another cluster.
	if cmd.Flag("context").Changed && s.context == "" {
		return errs.Invalid("--context", "", "the name of a context")
	}
	if cmd.Flag("endpoints").Changed && len(s.flags.Endpoints) == 0 {
		return errs.Invalid("--endpoints", "", endpointSyntax)
	}

	s.given = s.flags
	if s.context == "" { // with --context, the variables may belong to a different cluster
		s.given = s.withEnvironment(s.flags)
	}
	for i, e := range s.given.Endpoints {
		if s.given.Endpoints[i] = strings.TrimSpace(e); !contextfile.IsEndpoint(s.given.Endpoints[i]) {
			return errs.Invalid("--endpoints", s.given.Endpoints[i], endpointSyntax)
		}
	}

	s.conn, s.connErr = s.resolve(s.namedContext())
	return nil
}

// withEnvironment fills the empty fields of c from environment variables. They are not used as flag
// defaults, because --help would then show secrets.
func (s *State) withEnvironment(c contextfile.Context) contextfile.Context {
	if list := s.Getenv("NEKOQ_ENDPOINTS", ""); len(c.Endpoints) == 0 && list != "" {
		c.Endpoints = strings.Split(list, ",")
	}
	if !c.HasCredentials() {
		c.User, c.Token = s.Getenv("NEKOQ_USER", ""), s.Getenv("NEKOQ_TOKEN", "")
	}
	c.CA = cmp.Or(c.CA, s.Getenv("NEKOQ_CA", ""))
	c.Cert = cmp.Or(c.Cert, s.Getenv("NEKOQ_CERT", ""))
	c.CertKey = cmp.Or(c.CertKey, s.Getenv("NEKOQ_CERT_KEY", ""))
	return c
}

// namedContext returns the value of --context or NEKOQ_CONTEXT.
func (s *State) namedContext() string { return cmp.Or(s.context, s.Getenv("NEKOQ_CONTEXT", "")) }

// resolve applies the flags and the environment on top of a context.
func (s *State) resolve(named string) (Connection, error) {
	conn, err := s.selectContext(named)
	if err != nil {
		return conn, err
	}

	given := s.given
	if len(given.Endpoints) > 0 {
		// Stored credentials go only to the endpoints of their context.
		if conn.Name == "" || slices.ContainsFunc(given.Endpoints, func(e string) bool { return !conn.HasEndpoint(e) }) {
			ca := conn.CA
			if conn.Name == "" || named == "" {
				ca = ""
			}
			conn = Connection{Context: contextfile.Context{CA: ca}, Source: "--endpoints or NEKOQ_ENDPOINTS"}
		}
		conn.Endpoints = keepTLSPrefix(given.Endpoints, conn.Endpoints)
	}

	if given.HasCredentials() || (given.Cert != "" && conn.Name != "") {
		conn.User, conn.Token, conn.SessionOf = given.User, given.Token, ""
	}
	if given.Cert != "" {
		conn.Cert, conn.CertKey = given.Cert, ""
	}
	if given.CA != "" {
		conn.CA, conn.DataDir, conn.ClusterID = given.CA, "", ""
	}
	conn.CertKey = cmp.Or(given.CertKey, conn.CertKey)

	// A context that the user has chosen still works without its data directory, unless its CA file was there.
	if conn.Name != "" && isGone(conn.DataDir) && strings.HasPrefix(conn.CA, conn.DataDir+string(filepath.Separator)) {
		return conn, errDataDirGone(conn.Name, conn.DataDir)
	}

	if given.HasCredentials() {
		return conn, s.checkFallback(conn)
	}
	return conn, nil
}

// checkFallback keeps credentials from going to the default endpoint when NEKOQ_URL names another server.
func (s *State) checkFallback(conn Connection) error {
	chosen := s.namedContext() != "" || conn.Name != "" || conn.ClusterID != "" || len(s.given.Endpoints) > 0
	if chosen {
		return nil
	}
	return endpoints.CheckDefault(s.Getenv("NEKOQ_URL", ""))
}

// keepTLSPrefix returns a copy of given, with tls:// added to those that have it in contextEndpoints.
func keepTLSPrefix(given, contextEndpoints []string) []string {
	out := slices.Clone(given)
	for i, e := range out {
		if slices.Contains(contextEndpoints, "tls://"+e) {
			out[i] = "tls://" + e
		}
	}
	return out
}

// selectContext returns the first of: the named context, the one selected by `context use`, the node
// in the working directory, the context that init or login made current, the default endpoint.
func (s *State) selectContext(named string) (Connection, error) {
	local, hasNode := s.localNode()
	if named == contextfile.Default {
		return local, nil
	}

	file, err := s.Contexts().Load()
	hasForeignHome := hasNode && errors.Is(err, fs.ErrPermission) // the node's OS user runs with another user's HOME
	isOptional := named == "" && (len(s.given.Endpoints) > 0 || hasForeignHome)
	if err != nil && isOptional {
		return local, nil
	}
	if err != nil {
		return Connection{}, err
	}

	switch current := file.Contexts[file.Current]; {
	case named != "":
		return storedContext(file, named, "--context or NEKOQ_CONTEXT")
	case file.Current == "":
		return local, nil
	case !file.Implicit:
		return storedContext(file, file.Current, "nekoq context use")
	case len(s.given.Endpoints) > 0:
		return local, nil
	case hasNode && (local.Token != "" || !sameNode(local.Context, current)):
		return local, nil
	case hasNode && current.DataDir != "" && trust.ClusterOf(current.DataDir) != current.ClusterID:
		return local, nil
	case isGone(current.DataDir):
		// Another server may have the context's endpoints by now, or the default one, and would look like this cluster.
		return Connection{}, errDataDirGone(file.Current, current.DataDir)
	}
	return storedContext(file, file.Current, "the last nekoq cluster init or nekoq auth login")
}

// storedContext returns the connection for a stored context. It fails if the context's data directory now
// belongs to another cluster.
func storedContext(file *contextfile.File, name, source string) (Connection, error) {
	c, err := file.Get(name)
	if err != nil {
		return Connection{}, err
	}
	if c.DataDir != "" {
		if clusterID := trust.ClusterOf(c.DataDir); clusterID != "" && clusterID != c.ClusterID {
			return Connection{}, errs.New(errs.FailedPrecond,
				"context %[1]q is for cluster %[2]s, but %[3]s belongs to cluster %[4]s; remove it with `nekoq context delete %[1]s`",
				name, c.ClusterID, c.DataDir, clusterID)
		}
	}
	return Connection{Context: c, Name: name, Source: source}, nil
}

// isGone reports whether the data directory of a context was deleted or emptied. One that cannot be read is not gone.
func isGone(dataDir string) bool {
	if dataDir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(dataDir, trust.Folder))
	return errors.Is(err, fs.ErrNotExist)
}

func errDataDirGone(context, dataDir string) error {
	return errs.New(errs.FailedPrecond,
		"the data directory %[2]s of context %[1]q is gone; remove the context with `nekoq context delete %[1]s`, "+
			"or, if its cluster has other nodes, run `nekoq context set %[1]s --ca FILE` with their secrets/ca.pem",
		context, dataDir)
}

// sameNode reports whether a stored context reaches the local node in the same way.
func sameNode(local, stored contextfile.Context) bool {
	return stored.HasEndpoint(local.Endpoints[0]) && stored.ClusterID == local.ClusterID && (stored.CA == "") == (local.CA == "")
}

// DefaultContext returns the built-in context.
func (s *State) DefaultContext() contextfile.Context {
	conn, _ := s.localNode()
	return conn.Context
}

// localNode returns the built-in context: the node whose data directory `nekoq serve` would use here,
// with the token that `cluster init` saved. If there is no such node, it returns the default endpoint and
// false.
func (s *State) localNode() (conn Connection, found bool) {
	dir := s.DataDir()
	conn = Connection{Context: contextfile.Context{Endpoints: []string{DefaultEndpoint}}, Source: "the default endpoint"}
	if file := SettingsFile(dir); file != "" {
		l, _ := configs.Load(configs.Source{File: file, Environ: s.Environ}) // serve reports its errors
		if l.Mode == configs.ModeCluster {
			conn = Connection{Context: nodeContext(dir, &l.Config), Source: "the data directory " + dir}
			conn.Token = s.readLogins()[conn.ClusterID]
			return conn, true
		}
	}

	if _, err := os.Stat(filepath.Join(dir, "state.db")); err != nil {
		return conn, false
	}
	conn.Source = "the data directory " + dir
	return conn, true
}

// nodeContext returns a context, without credentials, for the cluster node whose data directory is dir.
func nodeContext(dir string, cfg *configs.Config) contextfile.Context {
	c := contextfile.Context{Endpoints: []string{cfg.NativeAdvertise()}, ClusterID: trust.ClusterOf(dir)}
	if c.ClusterID != "" {
		c.DataDir = dir
	}
	if cfg.TLS.ModeOf("native", !cfg.Insecure) != tlsdoor.Off {
		c.CA = cmp.Or(cfg.TLS.CertFile, filepath.Join(dir, trust.Folder, trust.AuthorityFile))
	}
	return c
}

// DataDir returns the data directory that `nekoq serve` uses here without arguments.
func (s *State) DataDir() string {
	return s.Getenv("NEKOQ_NODE__DATA_DIR", configs.Default().Node.DataDir)
}

// SettingsFile returns the settings file in a data directory, or "" if there is none.
func SettingsFile(dir string) string {
	path := filepath.Join(dir, configs.FileName)
	if _, err := os.Stat(path); dir == "" || err != nil {
		return ""
	}
	return path
}
