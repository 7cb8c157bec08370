package invocation

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/contextfile"
	"nekoq/configs"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// credentials returns the value for client.Config.Token: the connection's token, or its user as Basic
// credentials. It prompts for a missing password.
func (s *State) credentials() (string, error) {
	c := &s.conn
	if c.Token != "" && c.User != "" {
		return "", errs.New(errs.InvalidArgument, "--user and --token cannot be combined (check NEKOQ_USER and NEKOQ_TOKEN too)")
	}
	if c.User == "" {
		return c.Token, nil
	}
	if !strings.Contains(c.User, ":") {
		password, err := s.ReadPassword("password for " + c.User)
		if err != nil {
			return "", err
		}
		c.User += ":" + password
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(c.User)), nil
}

// Contexts returns the user's stored contexts.
func (s *State) Contexts() contextfile.Store {
	// The test helpers set this variable. Changing XDG_CONFIG_HOME would also hide the settings of git and go.
	if dir := s.Getenv("NEKOQ_CONTEXT_DIR", ""); dir != "" {
		return contextfile.Store{Dir: dir}
	}

	dir := s.Getenv("XDG_CONFIG_HOME", "")
	if home := s.Getenv("HOME", ""); dir == "" && home != "" {
		dir = filepath.Join(home, ".config")
	}
	if dir == "" {
		return contextfile.Store{}
	}
	return contextfile.Store{Dir: filepath.Join(dir, "nekoq")}
}

// ContextHint returns a suffix for the message of a connection or authentication error that explains how
// a context was involved. It returns "" if there is nothing to add.
func (s *State) ContextHint(e *errs.Error) string {
	switch {
	case e.Code != errs.Unauthenticated && !client.ReachedNoServer(e):
		return ""
	case strings.Contains(e.Message, "--source-"): // the source of a migration has its own credentials
		return ""
	case e.Code == errs.Unauthenticated && s.conn.Name != "" && s.given.HasCredentials() && !s.flags.HasCredentials():
		return fmt.Sprintf("; NEKOQ_TOKEN or NEKOQ_USER overrides the credentials of context %q", s.conn.Name)
	case s.conn.Name != "":
		return fmt.Sprintf("; this command used context %q, see `nekoq context show`", s.conn.Name)
	case e.Code == errs.Unauthenticated && s.namedContext() != "" && len(s.given.Endpoints) > 0 && !s.given.HasCredentials():
		return fmt.Sprintf("; the credentials of context %q are sent only to its own endpoints", s.namedContext())
	}
	return ""
}

// PrepareLogin adjusts the connection for a login. It ignores the stored credentials, which may have
// expired, and allows naming a context that does not exist yet.
func (s *State) PrepareLogin() error {
	if errs.Has(s.connErr, errs.NotFound) {
		if err := contextfile.CheckName(s.namedContext()); err != nil {
			return err
		}
		// A mistyped name must not send the password to whichever server is the default.
		if len(s.given.Endpoints) == 0 {
			return errs.New(errs.NotFound, "%s; to create it, add --endpoints", errs.From(s.connErr).Message)
		}
		s.conn, s.connErr = s.resolve(contextfile.Default)
	}
	s.conn.User, s.conn.Token = s.given.User, s.given.Token
	if s.connErr != nil {
		return s.connErr
	}
	return s.checkFallback(s.conn)
}

// SaveSession stores a session token in a context and prints the context's name. Unless the user named
// the context, it replaces only an earlier session of the same user. If no context fits, it saves the
// session in one named user@cluster.
func (s *State) SaveSession(user, token string) {
	name, named := s.conn.Name, s.namedContext()
	err := s.Contexts().Update(func(f *contextfile.File) error {
		c, stored := f.Contexts[name]
		if !stored {
			c = s.conn.Context
		}

		switch _, exists := f.Contexts[named]; {
		case stored && (named != "" || !c.HasCredentials() || c.SessionOf == user):
			if f.Current == "" {
				f.Current, f.Implicit = name, true
			}
		case named != "" && named != contextfile.Default && !exists:
			name, f.Current, f.Implicit = named, named, !s.hasLocalNode()
		default:
			cluster := cmp.Or(name[strings.LastIndexByte(name, '@')+1:], strings.TrimPrefix(c.Endpoints[0], "tls://"))
			name = strings.Join(strings.Fields(user), "-") + "@" + cluster
			f.Current, f.Implicit = name, f.Implicit || !stored
		}

		c.User, c.Token, c.SessionOf = "", token, user
		return f.Put(name, c)
	})
	if err != nil {
		s.Notef("the session was not saved: %s", ErrorMessage(err))
		return
	}

	if s.Output != "json" {
		s.Notef("saved the session in context %q", name)
	}
	s.warnIfShadowed(name, "")
}

// hasLocalNode reports whether localNode finds a node, which would take precedence over an implicitly
// selected context.
func (s *State) hasLocalNode() bool {
	_, found := s.localNode()
	return found
}

// warnIfShadowed warns if a command without connection flags, run in this directory, would use neither
// the saved context nor its cluster.
func (s *State) warnIfShadowed(name, clusterID string) {
	withoutFlags := State{Env: s.Env}
	next, err := withoutFlags.selectContext(s.Getenv("NEKOQ_CONTEXT", ""))
	if err != nil || s.Output == "json" {
		return
	}

	isSameCluster := clusterID != "" && next.ClusterID == clusterID
	if next.Name != name && !isSameCluster {
		s.Notef("commands here still follow %s; switch with `nekoq context use %s`", next.Source, name)
	}
}

// CheckNewContext fails if --context names a context that SaveCluster must not replace.
func (s *State) CheckNewContext(dataDir string) error {
	if s.context == "" {
		return nil
	}
	if err := contextfile.CheckName(s.context); err != nil {
		return err
	}
	f, err := s.Contexts().Load()
	if err != nil {
		return err
	}

	dir, err := filepath.Abs(dataDir)
	if old, exists := f.Contexts[s.context]; exists && old.DataDir != dir {
		return errs.New(errs.InvalidArgument, "context %[1]q already exists; choose another name, or run `nekoq context delete %[1]s`", s.context)
	}
	return err
}

// SaveCluster stores the root token of a new cluster in a context, makes that context current and returns
// its name. On failure it only warns and returns "", because the cluster has already been created.
func (s *State) SaveCluster(cfg *configs.Config, token string) string {
	s.ResumeOwnUser()
	c := nodeContext(cfg.Node.DataDir, cfg)
	c.Token = token
	name := cmp.Or(s.context, fmt.Sprintf("cluster-%.8s", c.ClusterID))

	err := s.Contexts().Update(func(f *contextfile.File) error {
		if err := f.Put(name, c); err != nil {
			return err
		}

		// A context that the user has named must not be hidden by another node's data directory.
		local, found := s.localNode()
		f.Current = name
		f.Implicit = s.context == "" || !found || local.ClusterID == c.ClusterID
		return nil
	})

	// The token cannot be issued again, so its second copy is saved even if the first has failed.
	loginErr := s.saveLogin(c.ClusterID, token)
	if err := cmp.Or(err, loginErr); err != nil {
		s.Notef("the root token was not saved: %s", ErrorMessage(err))
		return ""
	}
	s.warnIfShadowed(name, c.ClusterID)
	return name
}

// AddNode adds a node that has joined on this machine to the contexts of its cluster.
func (s *State) AddNode(clusterID, endpoint string) {
	s.ResumeOwnUser()
	s.updateClusterContexts(clusterID, func(c *contextfile.Context) {
		if !c.HasEndpoint(endpoint) {
			c.Endpoints = append(c.Endpoints, endpoint)
		}
	})
}

// MoveLogin keeps the stored credentials valid for a cluster that has a new ID after a recovery.
func (s *State) MoveLogin(from, to string) {
	s.ResumeOwnUser()
	if from == to || from == "" {
		return
	}
	if token := s.readLogins()[from]; token != "" {
		if err := s.saveLogin(to, token); err != nil {
			s.Notef("the root token was not saved for the new cluster: %s", ErrorMessage(err))
		}
	}
	s.updateClusterContexts(from, func(c *contextfile.Context) { c.ClusterID = to })
}

// updateClusterContexts applies change to each stored context of a cluster.
func (s *State) updateClusterContexts(clusterID string, change func(*contextfile.Context)) {
	if _, err := os.Stat(s.Contexts().Path()); err != nil || s.Contexts().Dir == "" {
		return
	}
	err := s.Contexts().Update(func(f *contextfile.File) error {
		for name, c := range f.Contexts {
			if c.ClusterID == clusterID {
				change(&c)
				f.Contexts[name] = c
			}
		}
		return nil
	})
	if err != nil {
		s.Notef("the contexts were not updated: %s", ErrorMessage(err))
	}
}

// loginsFile returns the path of the file that maps cluster IDs to root tokens. The built-in context gets
// its token from there (see localNode).
func (s *State) loginsFile() string { return filepath.Join(s.Contexts().Dir, "logins.json") }

func (s *State) readLogins() map[string]string {
	logins := map[string]string{}
	if s.Contexts().Dir == "" || datafile.LoadJSON(s.loginsFile(), &logins) != nil {
		return nil
	}
	return logins
}

func (s *State) saveLogin(cluster, token string) error {
	if s.Contexts().Dir == "" {
		return nil
	}
	logins := map[string]string{}
	if err := datafile.LoadJSON(s.loginsFile(), &logins); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s: %w", s.loginsFile(), err)
	}
	logins[cluster] = token
	return datafile.SaveJSON(s.loginsFile(), logins)
}

// DeleteLogin removes a root token from the logins file.
func (s *State) DeleteLogin(token string) error {
	logins := s.readLogins()
	before := len(logins)
	maps.DeleteFunc(logins, func(_, stored string) bool { return stored == token })
	if len(logins) == before {
		return nil
	}
	return datafile.SaveJSON(s.loginsFile(), logins)
}

// ErrorMessage returns the text of err without its error code.
func ErrorMessage(err error) string {
	if HasErrorCode(err) {
		return errs.From(err).Message
	}
	return err.Error()
}
