package mq

import (
	"context"
	"encoding/json"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	mqapi "nekoq/mq/api"
)

func (a *app) mqDefinitions() *cobra.Command {
	cmd := &cobra.Command{
		Use: "definitions", Short: "Import or export RabbitMQ's definitions.json", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Import or export virtual hosts, users, permissions, policies, exchanges, queues and bindings in
RabbitMQ's format. Without --vhost, a file covers all virtual hosts.`,
		Example: "  nekoq mq definitions import definitions.json\n  nekoq mq definitions export --vhost live | nekoq mq definitions import - --vhost staging",
	}
	cmd.AddCommand(&cobra.Command{
		Use: "import FILE|-", Short: "Create and update what a file defines", Args: cobra.ExactArgs(1), RunE: a.RunWithLongTimeout(a.importDefinitions),
	}, &cobra.Command{
		Use: "export", Short: "Print the definitions, without passwords", Args: cobra.NoArgs, RunE: a.RunWithLongTimeout(a.exportDefinitions),
	})
	return cmd
}

func (a *app) importDefinitions(ctx context.Context, c *client.Client, args []string) error {
	file, err := a.ReadFileUpTo("", args[0], mqapi.MaxDefinitionsFile)
	if err != nil {
		return err
	}

	result, err := client.Call(ctx, c, &mqapi.ImportDefinitionsFile, &mqapi.ImportDefinitionsFileRequest{VirtualHost: a.vhost, File: file})
	return a.PrintResponse(err, result, func(t *output.Table) {
		for _, warning := range result.Warnings {
			t.Row("warning: " + warning)
		}
		t.Row(output.Count(result.Changed, "object") + " created or updated")
	})
}

func (a *app) exportDefinitions(ctx context.Context, c *client.Client, _ []string) error {
	file, err := client.Call(ctx, c, &mqapi.ExportDefinitionsFile, &mqapi.ExportDefinitionsFileRequest{VirtualHost: a.vhost})
	if err != nil {
		return err
	}
	if file.Omitted > 0 {
		a.Notef("the file omits %s from outside AMQP, such as those of nekoq mq; a backup has them", output.Count(file.Omitted, "definition"))
	}

	text, err := json.MarshalIndent(file.Definitions, "", "  ")
	text = append(text, '\n')
	if err != nil || len(text) > mqapi.MaxDefinitionsFile { // it can be imported only without the indentation
		text = file.Definitions
	}
	_, err = a.Stdout.Write(text)
	return err
}
