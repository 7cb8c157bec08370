// Package contexts implements "nekoq context".
package contexts

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/cmd/nekoq/internal/contextfile"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq context".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "context", Short: "Manage named connections to clusters", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `A context stores the endpoints, CA and credentials of one cluster under a name, in
~/.config/nekoq/contexts.json (or under XDG_CONFIG_HOME). "nekoq cluster init" and "nekoq auth login"
save one. A command uses the first of:

  1. the context named by --context or NEKOQ_CONTEXT
  2. the context selected with "nekoq context use"
  3. the node whose data directory is ./nekoq-data
  4. the context that "nekoq cluster init" or "nekoq auth login" saved last
  5. ` + invocation.DefaultEndpoint + `

The built-in context "default" means 3 and 5. Flags override environment variables, which override
the context. Stored credentials are sent only to the endpoints of their context.`,
		Example: `  nekoq context set prod --endpoints 10.0.0.1:9313,10.0.0.2:9313 --ca ca.pem
  nekoq auth login alice --context prod
  nekoq context use prod
  nekoq kv get shop/price --context staging`,
	}
	cmd.AddCommand(a.list(), a.show(), a.current(), a.set(), a.use(), a.rename(), a.delete())
	return cmd
}

// view is a context as it is printed, without its secrets.
type view struct {
	Name      string   `json:"name"`
	Current   bool     `json:"current"`
	Source    string   `json:"selected_by,omitempty"`
	Endpoints []string `json:"endpoints"`
	CA        string   `json:"ca,omitempty"`
	Cert      string   `json:"cert,omitempty"`
	CertKey   string   `json:"cert_key,omitempty"`
	Auth      string   `json:"auth"` // none, token, session, password or certificate
	User      string   `json:"user,omitempty"`
}

func viewOf(name string, c contextfile.Context, current bool) view {
	v := view{Name: name, Current: current, Endpoints: c.Endpoints, CA: c.CA, Cert: c.Cert, CertKey: c.CertKey, Auth: "none"}
	switch {
	case c.SessionOf != "":
		v.Auth, v.User = "session", c.SessionOf
	case c.Token != "":
		v.Auth = "token"
	case c.User != "":
		v.Auth = "password"
		v.User, _, _ = strings.Cut(c.User, ":")
	case c.Cert != "":
		v.Auth = "certificate"
	}
	return v
}

// activeName returns the name of the context that commands use in this directory, or "" if it cannot be resolved.
func (a *app) activeName() string {
	conn, err := a.Connection()
	if err != nil {
		return ""
	}
	return cmp.Or(conn.Name, contextfile.Default)
}

func (a *app) list() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the stored contexts", Args: cobra.NoArgs,
		Long: "List the stored contexts. * marks the one that commands use in this directory.",
		RunE: func(*cobra.Command, []string) error {
			f, err := a.Contexts().Load()
			if err != nil {
				return err
			}
			views := []view{}
			for _, name := range f.Names() {
				views = append(views, viewOf(name, f.Contexts[name], name == a.activeName()))
			}

			return a.Print(map[string]any{"current": a.activeName(), "contexts": views}, func(t *output.Table) {
				t.Row("CURRENT", "NAME", "ENDPOINTS", "AUTH", "USER")
				for _, v := range views {
					mark := ""
					if v.Current {
						mark = "*"
					}
					t.Row(mark, v.Name, strings.Join(v.Endpoints, ","), v.Auth, v.User)
				}
			})
		},
	}
}

func (a *app) show() *cobra.Command {
	return &cobra.Command{
		Use: "show [NAME]", Short: "Show a context, or the connection that commands use here", Args: cobra.MaximumNArgs(1),
		Long: `Show a stored context. Without NAME, show the connection that commands use here, after flags and
environment variables. Secrets are never shown.`,
		ValidArgsFunction: a.completeName(true /* withDefault */),
		RunE: func(_ *cobra.Command, args []string) error {
			v, err := a.lookUp(args)
			return a.PrintResponse(err, v, func(t *output.Table) {
				t.OptionalRow("name", v.Name)
				t.OptionalRow("selected by", v.Source)
				t.OptionalRow("endpoints", strings.Join(v.Endpoints, ","))
				t.OptionalRow("ca", v.CA)
				t.OptionalRow("cert", v.Cert)
				t.OptionalRow("cert key", v.CertKey)
				t.OptionalRow("auth", v.Auth)
				t.OptionalRow("user", v.User)
			})
		},
	}
}

// lookUp returns the context that args names, or the effective connection if args is empty.
func (a *app) lookUp(args []string) (view, error) {
	if len(args) == 0 {
		conn, err := a.Connection()
		v := viewOf(a.activeName(), conn.Context, true /* current */)
		v.Source = conn.Source
		return v, err
	}

	name := args[0]
	if name == contextfile.Default {
		return viewOf(name, a.DefaultContext(), name == a.activeName()), nil
	}
	f, err := a.Contexts().Load()
	if err != nil {
		return view{}, err
	}
	c, err := f.Get(name)
	return viewOf(name, c, name == a.activeName()), err
}

func (a *app) current() *cobra.Command {
	return &cobra.Command{
		Use: "current", Short: "Print the name of the context that commands use here", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			v, err := a.lookUp(nil)
			return a.PrintResponse(err, v, func(t *output.Table) { t.Row(v.Name) })
		},
	}
}

// completeName returns a shell completion function that offers context names for the first argument.
func (a *app) completeName(withDefault bool) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.ContextNames(withDefault), cobra.ShellCompDirectiveNoFileComp
	}
}
