package contexts

import (
	"slices"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/contextfile"
	"nekoq/services/errs"
)

func (a *app) set() *cobra.Command {
	return &cobra.Command{
		Use: "set NAME", Aliases: []string{"create", "add"}, Short: "Create or update a context", Args: cobra.ExactArgs(1),
		Long: `Create or update a context from the flags --endpoints, --ca, --cert, --cert-key, and --token or
--user. Environment variables are not stored. An omitted flag keeps its stored value, and an empty
one removes it. --token - reads the token from standard input.

Tokens and passwords are stored unencrypted, in a file that only you can read. Replacing all
endpoints or removing the CA removes them, because they could otherwise reach another server.`,
		Example: `  nekoq context set prod --endpoints 10.0.0.1:9313,10.0.0.2:9313 --ca ca.pem
  nekoq context set prod --token - < token.txt
  nekoq context set prod --token ""      # remove the credentials`,
		ValidArgsFunction: a.completeName(false /* withDefault */),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			name, flags := args[0], a.FlagSettings()
			if flags.Token != "" && flags.User != "" {
				return errs.New(errs.InvalidArgument, "--user and --token cannot be combined")
			}
			if flags.Token == "-" {
				if flags.Token, err = a.ReadPassword("token"); err != nil {
					return err
				}
			}

			var saved view
			err = a.Contexts().Update(func(f *contextfile.File) error {
				if err := contextfile.CheckName(name); err != nil {
					return err
				}
				c := a.merge(f.Contexts[name], flags, cmd.Flags().Changed)
				if len(c.Endpoints) == 0 {
					return errs.New(errs.InvalidArgument, "a new context requires --endpoints, such as --endpoints %s", invocation.DefaultEndpoint)
				}
				if _, err := invocation.TLSConfig(c); err != nil {
					return err
				}

				err := f.Put(name, c)
				saved = viewOf(name, f.Contexts[name], name == a.activeName())
				return err
			})
			return a.PrintResponse(err, saved, func(t *output.Table) {
				t.Row("saved context " + name)
				if !saved.Current {
					t.Row("select it with: nekoq context use " + name)
				}
			})
		},
	}
}

// merge applies the flags that were given to the stored context c. It drops the stored credentials if the
// CA is removed or all endpoints change, because they could then reach another server.
func (a *app) merge(c, flags contextfile.Context, changed func(flag string) bool) contextfile.Context {
	if changed("ca") && flags.CA == "" && c.CA != "" && c.HasCredentials() {
		if !flags.HasCredentials() {
			a.Notef("without a CA the connection may be unencrypted, so the stored credentials are removed")
		}
		c.User, c.Token, c.SessionOf = "", "", ""
	}
	if changed("endpoints") {
		if !slices.ContainsFunc(flags.Endpoints, c.HasEndpoint) {
			if c.HasCredentials() && !flags.HasCredentials() {
				a.Notef("all endpoints changed, so the stored credentials are removed; run `nekoq auth login` or set --token")
			}
			c.User, c.Token, c.SessionOf = "", "", ""
		}
		c.Endpoints = flags.Endpoints
	}
	if changed("token") || changed("user") {
		c.User, c.Token, c.SessionOf = flags.User, flags.Token, ""
	}

	if changed("ca") {
		c.CA, c.DataDir, c.ClusterID = flags.CA, "", ""
	}
	if changed("cert") {
		c.Cert, c.CertKey = flags.Cert, ""
	}
	if changed("cert-key") {
		c.CertKey = flags.CertKey
	}
	return c
}

func (a *app) use() *cobra.Command {
	return &cobra.Command{
		Use: "use NAME", Aliases: []string{"select"},
		Short: "Select the context for later commands, in every directory", Args: cobra.ExactArgs(1),
		Long: `Select the context for later commands, in every directory.
"default" returns to ./nekoq-data or ` + invocation.DefaultEndpoint + ".",
		ValidArgsFunction: a.completeName(true /* withDefault */),
		RunE: func(_ *cobra.Command, args []string) error {
			name := args[0]
			err := a.Contexts().Update(func(f *contextfile.File) (err error) {
				f.Current, f.Implicit = "", false
				if name != contextfile.Default {
					f.Current = name
					_, err = f.Get(name)
				}
				return err
			})

			return a.PrintResponse(err, map[string]string{"current": name}, func(t *output.Table) {
				t.Row("using context " + name)
				for _, variable := range []string{"NEKOQ_CONTEXT", "NEKOQ_ENDPOINTS", "NEKOQ_TOKEN", "NEKOQ_USER", "NEKOQ_CA", "NEKOQ_CERT"} {
					if a.Getenv(variable, "") != "" {
						a.Notef("%s is set and overrides the context", variable)
					}
				}
			})
		},
	}
}

func (a *app) rename() *cobra.Command {
	return &cobra.Command{
		Use: "rename NAME NEW_NAME", Short: "Rename a context", Args: cobra.ExactArgs(2),
		ValidArgsFunction: a.completeName(false /* withDefault */),
		RunE: func(_ *cobra.Command, args []string) error {
			from, to := args[0], args[1]
			err := a.Contexts().Update(func(f *contextfile.File) error {
				if _, exists := f.Contexts[to]; exists {
					return errs.New(errs.AlreadyExists, "context %q already exists", to)
				}
				if f.Current == from {
					f.Current = to
				}
				c, err := remove(f, from)
				if err != nil {
					return err
				}
				return f.Put(to, c)
			})
			return a.PrintResponse(err, map[string]string{"name": to}, func(t *output.Table) { t.Row("renamed " + from + " to " + to) })
		},
	}
}

func (a *app) delete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a context",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeName(false /* withDefault */),
		Long: "Delete a context and its credentials from this machine. Its token stays valid on the server until it\nexpires or is revoked. Keep a copy of the root token if this is the only one.",
		RunE: func(_ *cobra.Command, args []string) error {
			var deleted contextfile.Context
			err := a.Contexts().Update(func(f *contextfile.File) (err error) {
				deleted, err = remove(f, args[0])
				return err
			})
			if err == nil {
				err = a.DeleteLogin(deleted.Token)
			}
			return a.PrintDeleted(args[0], err)
		},
	}
}

// remove takes a context out of the file. If it was current, the default context becomes current.
func remove(f *contextfile.File, name string) (contextfile.Context, error) {
	if name == contextfile.Default {
		return contextfile.Context{}, errs.New(errs.InvalidArgument, "context %q is built in and cannot be renamed or deleted", name)
	}
	c, err := f.Get(name)
	delete(f.Contexts, name)
	if f.Current == name {
		f.Current, f.Implicit = "", false
	}
	return c, err
}
