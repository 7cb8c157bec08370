package cli

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

func (a *app) confImport() *cobra.Command {
	var r client.ConfImport
	cmd := &cobra.Command{
		Use: "import FOLDER|FILE.zip", Short: "Import a folder or a zip file of AREA/GROUP/KEY", Args: cobra.ExactArgs(1),
		Long: `Import a folder or a zip file of AREA/GROUP/KEY, as a whole or not at all. More than 10,000 items, or 14 MiB, go in parts: all are
tried first, and each is then taken in as a whole. What is there already is passed over, so an import that broke off can be repeated.

With --area, or --area and --group, paths may be GROUP/KEY, or KEY, and what the flags name takes the place of what the paths say. Of a folder,
links and names that begin with a dot are left out.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			parts, err := readArchive(args[0])
			if err != nil {
				return errs.New(errs.InvalidArgument, "the archive cannot be read: %s", err)
			}
			return a.long(cmd, func(ctx context.Context, c *client.Client) error { return a.importParts(ctx, c.Conf(), r, parts) })
		},
	}
	cmd.Flags().StringVar(&r.Area, "area", "", "put all items into this area")
	cmd.Flags().StringVar(&r.Group, "group", "", "put all items into this group")
	takeFlags(cmd, &r.IfExists, &r.Draft, &r.DryRun, &r.Comment)
	return cmd
}

// importParts imports one part after the other. Of several all are tried before the first
// is taken in, since most of what a server refuses it refuses then.
func (a *app) importParts(ctx context.Context, c client.Conf, r client.ConfImport, parts [][]byte) error {
	rounds := []bool{r.DryRun}
	if len(parts) > 1 && !r.DryRun {
		rounds = []bool{true, false}
	}

	var all client.ConfOutcome
	for _, r.DryRun = range rounds {
		all.Steps = nil
		for i, archive := range parts {
			r.Archive = archive
			out, err := c.Import(ctx, r)
			if err != nil {
				return brokenOff(err, &all, r.DryRun)
			}
			all.Revision, all.Steps = out.Revision, append(all.Steps, out.Steps...)

			if len(parts) > 1 {
				verb := "imported"
				if r.DryRun {
					verb = "tried"
				}
				a.progress("part %d of %d %s, %s so far", i+1, len(parts), verb, many(len(all.Steps), "item"))
			}
		}
	}

	return a.outcome(&all)
}

// brokenOff tells with the error of a part what the parts before it have done.
func brokenOff(err error, done *client.ConfOutcome, dryRun bool) error {
	if dryRun || len(done.Steps) == 0 {
		return err
	}
	e := errs.From(err)
	return errs.New(e.Code, "%s; the %s before it are imported, and are passed over when the import is repeated", e.Message, many(len(done.Steps), "item")).
		With(errs.Detail{Field: done.Steps[len(done.Steps)-1].Path(), Help: "the last item that is imported"})
}

// What one request takes: an archive of packedMost bytes, with contents of contentMost
// bytes. Where that is not enough, parts have partBytes of contents.
const (
	packedMost  = 12 << 20
	contentMost = 14 << 20
	partBytes   = 8 << 20
)

// readArchive reads a zip file or a folder, as the archives of one request or several.
func readArchive(path string) ([][]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	var files []client.ConfFile
	var whole []byte
	if info.IsDir() {
		if files, err = readFolder(path); err == nil {
			whole, err = zipped(files)
		}
	} else if whole, err = os.ReadFile(path); err == nil {
		files, err = unzipped(whole)
	}
	if err != nil {
		return nil, err
	}

	size := 0
	for _, f := range files {
		size += len(f.Bytes)
	}
	if len(files) <= api.MaxIntake && len(whole) <= packedMost && size <= contentMost {
		return [][]byte{whole}, nil
	}
	return splitArchive(files, api.MaxIntake, partBytes)
}

// readFolder leaves out files whose names begin with a dot, and what is no file.
func readFolder(path string) (files []client.ConfFile, err error) {
	err = filepath.WalkDir(path, func(p string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || p == path:
			return err
		case strings.HasPrefix(e.Name(), ".") && e.IsDir():
			return filepath.SkipDir
		case strings.HasPrefix(e.Name(), ".") || !e.Type().IsRegular():
			return nil
		}
		rel, err := filepath.Rel(path, p)
		if err != nil {
			return err
		}
		b, err := os.ReadFile(p)
		files = append(files, client.ConfFile{Name: filepath.ToSlash(rel), Bytes: b})
		return err
	})
	return files, err
}

func unzipped(archive []byte) (files []client.ConfFile, err error) {
	z, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return nil, err
	}

	for _, f := range z.File {
		if api.NoItem(f.Name) {
			continue
		}

		r, err := f.Open()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		files = append(files, client.ConfFile{Name: f.Name, Bytes: b})
	}

	return files, nil
}

func zipped(files []client.ConfFile) ([]byte, error) {
	var buf bytes.Buffer
	z := zip.NewWriter(&buf)
	for _, x := range files {
		f, err := z.Create(x.Name)
		if err != nil {
			return nil, err
		}
		if _, err := f.Write(x.Bytes); err != nil {
			return nil, err
		}
	}
	err := z.Close()
	return buf.Bytes(), err
}

// itemFiles are the files of one item, and what the manifest says of it.
type itemFiles struct {
	files []client.ConfFile
	about []client.ConfArchived
	size  int
}

// splitArchive makes archives of at most so many items and bytes of contents. What
// belongs to an item stays together.
func splitArchive(files []client.ConfFile, maxItems, maxBytes int) (out [][]byte, err error) {
	items := map[string]*itemFiles{}
	var order []*itemFiles
	of := func(path string) *itemFiles {
		if items[path] == nil {
			items[path] = &itemFiles{}
			order = append(order, items[path])
		}
		return items[path]
	}
	for _, f := range files {
		if f.Name != api.ManifestName {
			x := of(api.ItemOfFile(f.Name))
			x.files, x.size = append(x.files, f), x.size+len(f.Bytes)
			continue
		}
		var m client.ConfManifest
		if err := json.Unmarshal(bytes.TrimPrefix(f.Bytes, []byte("\ufeff")), &m); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		for _, about := range m.Items {
			x := of(about.Path())
			x.about = append(x.about, about)
		}
	}

	for len(order) > 0 {
		n, size := 0, 0
		var part []client.ConfFile
		m := client.ConfManifest{Items: []client.ConfArchived{}}
		for ; n < len(order) && n < maxItems && (n == 0 || size+order[n].size <= maxBytes); n++ {
			part, m.Items, size = append(part, order[n].files...), append(m.Items, order[n].about...), size+order[n].size
		}
		about, err := json.Marshal(m)
		if err != nil {
			return nil, err
		}
		archive, err := zipped(append(part, client.ConfFile{Name: api.ManifestName, Bytes: about}))
		if err != nil {
			return nil, err
		}
		out, order = append(out, archive), order[n:]
	}
	return out, nil
}
