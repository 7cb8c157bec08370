package kv

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/keyfile"
	"nekoq/internal/consulkv"
	"nekoq/services/errs"
)

func (a *app) kvExport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export [PREFIX]", Short: "Print keys and their values as a JSON file", Args: cobra.MaximumNArgs(1),
		Long: `Print the keys with a prefix, or all keys, as they are at one revision. The command prints nothing
and fails if you may read only some of them, or if the file would exceed 64 MiB.`,
		Example: "  nekoq kv export app/ > app.json",
	}
	revision := cmd.Flags().Uint64("revision", 0, "read at this key revision")
	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
		a.SuppressPartialListWarning = true
		return a.exportKeys(ctx, c.KV(), strings.Join(args, ""), *revision)
	})
	return cmd
}

func (a *app) exportKeys(ctx context.Context, kv *client.KV, prefix string, revision uint64) error {
	// scan reads at the revision of the first page that it has ever read.
	scan := func(prefix string, visit func(*client.KeyValue) error) error {
		for page, err := range kv.Pages(ctx, client.SpanPrefix(prefix), client.AtRevision(revision)) {
			if page.Filtered {
				return errs.New(errs.Forbidden, "you may read only some keys with the prefix %q; export a prefix that you may read in full", prefix)
			}
			for i := 0; err == nil && i < len(page.Items); i++ {
				err = visit(&page.Items[i])
			}
			if err != nil {
				return err
			}
			revision = page.Revision
		}
		return nil
	}

	flags := map[string]*uint64{}
	err := scan(consulkv.MetaPrefix+prefix, func(item *client.KeyValue) error {
		var meta consulkv.Meta
		if json.Unmarshal(item.Value, &meta) == nil && meta.Flags != 0 {
			flags[string(item.Key[len(consulkv.MetaPrefix):])] = &meta.Flags
		}
		return nil
	})
	if errs.Has(err, errs.Forbidden) {
		a.Notef("any flags of Consul's clients are omitted, because you may not read %q", consulkv.MetaPrefix+prefix)
	} else if err != nil {
		return err
	}

	var lines [][]byte
	size := len(keyfile.Join(^uint64(0), nil))
	err = scan(prefix, func(item *client.KeyValue) error {
		if strings.HasPrefix(string(item.Key), consulkv.MetaPrefix) {
			return nil // the flags go with their key
		}
		key := keyfile.Key{Name: item.Key, Value: item.Value, Flags: flags[string(item.Key)], Leased: item.Lease != 0}
		line := key.Encode()
		lines = append(lines, line)
		size += len(line) + len(",\n")
		if size > keyfile.MaxBytes {
			return errs.New(errs.TooLarge, "the keys with the prefix %q exceed the limit of %d bytes for a file; export longer prefixes", prefix, keyfile.MaxBytes)
		}
		return nil
	})
	if err != nil {
		return err
	}

	if err := a.WriteUntrusted(a.Stdout, string(keyfile.Join(revision, lines))); err != nil {
		return err
	}
	a.Notef("exported %s at revision %d", output.Count(len(lines), "key"), revision)
	return nil
}
