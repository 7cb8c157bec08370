package api

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Values of ExportRequest.With, which add to the published content in an export.
const (
	WithDrafts  = "drafts"  // drafts and scheduled releases
	WithGray    = "gray"    // canary releases
	WithHistory = "history" // earlier releases that are still retained
)

// ExportRequest selects the items to export.
type ExportRequest struct {
	Area  string   `json:"area,omitempty" maxBytes:"128"`
	Group string   `json:"group,omitempty" maxBytes:"128"`
	With  []string `json:"with,omitempty" maxCount:"32" maxBytes:"64"` // WithDrafts, WithGray, WithHistory
}

// Check validates the area name, the group name and the values of With.
func (r ExportRequest) Check() error {
	if err := (&ItemsRequest{Area: r.Area, Group: r.Group}).Check(); err != nil {
		return err
	}
	for _, w := range r.With {
		if w != WithDrafts && w != WithGray && w != WithHistory {
			return errs.Invalid("with", w, "one or more of drafts, gray and history")
		}
	}
	return nil
}

// Has reports whether r.With contains with.
func (r ExportRequest) Has(with string) bool { return slices.Contains(r.With, with) }

// Archived is an item in a [Manifest], or one message of an export stream. In the stream, a message with
// Parts continues the preceding item, and the reader adds the parts to that item.
type Archived struct {
	Address
	Type        string `json:"type,omitempty"`
	Description string `json:"description,omitempty"`
	Schema      string `json:"schema,omitempty"`
	Unpublished bool   `json:"unpublished,omitempty"` // the item has no release
	Secret      bool   `json:"secret,omitempty"`      // an export omits the content; an import encrypts it
	ReadOnly    bool   `json:"read_only,omitempty"`
	Number      uint64 `json:"number,omitempty"` // release number
	Bytes       []byte `json:"content,omitempty"`

	Parts []ArchivedPart `json:"parts,omitempty"`
	// AsOf is the store revision at which the whole export was read. In a Manifest it holds the value of
	// Created instead, because older releases reject a manifest with a field that they do not know.
	AsOf uint64 `json:"as_of,omitempty"`
	// Created is the time of the item's creation, in Unix microseconds. By it, an import tells the exported item
	// from one with the same address in another cluster.
	Created uint64 `json:"created,omitempty"`

	// Escapes is the content's flag of that name. An export states it only if it is true, so that older releases can
	// import other archives. In a Manifest without a Revision, nil means that the content is new.
	Escapes *bool `json:"escapes,omitempty"`
}

// Values of ArchivedPart.Kind.
const (
	PartDraft     = "draft"
	PartScheduled = "scheduled"
	PartGray      = "gray"
	PartHistory   = "history"
)

// ArchivedPart is a version of an item other than its published content: a draft, or a scheduled, canary
// or earlier release.
type ArchivedPart struct {
	Kind string `json:"kind"`
	Type string `json:"type,omitempty"`

	Time    time.Time `json:"time,omitzero"`
	Actor   string    `json:"actor,omitempty"`
	Comment string    `json:"comment,omitempty"`

	Number   uint64     `json:"number,omitempty"`   // PartHistory: the release number
	By       string     `json:"by,omitempty"`       // PartHistory: the action that created the release
	From     uint64     `json:"from,omitempty"`     // PartHistory: the release that a rollback restored
	Name     string     `json:"name,omitempty"`     // PartGray: its name; PartHistory: the promoted canary release
	At       *time.Time `json:"at,omitempty"`       // PartScheduled: the time of publication
	Rule     *Rule      `json:"rule,omitempty"`     // PartGray only
	Priority int        `json:"priority,omitempty"` // PartGray only

	// Base is set for a stale draft, scheduled or canary release: the release that it was prepared from, or 0.
	Base *uint64 `json:"base,omitempty"`

	Bytes []byte `json:"content,omitempty"`

	Escapes *bool `json:"escapes,omitempty"` // as in Archived
}

// Manifest holds the metadata that the file names of an archive cannot express. An import also accepts an
// archive without a manifest.
type Manifest struct {
	Revision uint64     `json:"revision,omitempty"` // store revision at which the export was read
	Items    []Archived `json:"items"`
	// Secrets lists the omitted secret items, as area/group/key. An import leaves them unchanged.
	Secrets []string `json:"secrets,omitempty"`
}

// ManifestName is the file name of the [Manifest] in an archive.
const ManifestName = "nekoq.json"

// partsDir is the archive directory for the content of ArchivedParts. Their paths have at least five
// segments, so they cannot collide with the path of an item.
const partsDir = "_more/"

// PartsFile reports whether the named archive file holds an [ArchivedPart].
func PartsFile(name string) bool {
	return strings.HasPrefix(name, partsDir) && strings.Count(name, "/") >= 4
}

// ItemOfFile returns the path of the item that the named archive file belongs to.
func ItemOfFile(name string) string {
	if !PartsFile(name) {
		return name
	}
	return strings.Join(strings.SplitN(name, "/", 5)[1:4], "/")
}

// NoItem reports whether a zip entry is a directory or macOS metadata, and so is not an item.
func NoItem(name string) bool {
	return strings.HasSuffix(name, "/") || strings.HasPrefix(name, "__MACOSX/") || strings.HasSuffix(name, ".DS_Store")
}

// File returns the name of the part's file in an archive. It returns "" for a deletion in the history,
// which has no content.
func (p *ArchivedPart) File(a Address) string {
	name := partsDir + a.Path() + "/" + p.Kind
	switch p.Kind {
	case PartGray:
		return name + "/" + p.Name
	case PartHistory:
		if p.By == ByDelete {
			return ""
		}
		return name + "/" + strconv.FormatUint(p.Number, 10)
	}
	return name
}

// File is one file of an archive.
type File struct {
	Name  string
	Bytes []byte
}

// LeftOut reports whether the export omitted the item's content because it is secret.
func (x *Archived) LeftOut() bool { return x.Secret && x.Bytes == nil }

// Files returns the archive files for one message of an export stream.
func (x *Archived) Files() (out []File) {
	if len(x.Parts) == 0 && !x.Unpublished && !x.LeftOut() {
		out = append(out, File{x.Path(), x.Bytes})
	}
	for i := range x.Parts {
		if name := x.Parts[i].File(x.Address); name != "" {
			out = append(out, File{name, x.Parts[i].Bytes})
		}
	}
	return out
}

// Check validates the address and the parts. Their names become file paths, so they must be checked.
func (x *Archived) Check() error {
	if err := x.Address.Check(); err != nil {
		return err
	}
	for i := range x.Parts {
		switch p := &x.Parts[i]; p.Kind {
		case PartDraft, PartScheduled, PartHistory:
		case PartGray:
			if err := CheckGroup("name", p.Name); err != nil {
				return err
			}
		default:
			return errs.Invalid("kind", p.Kind, "draft, scheduled, gray or history")
		}
	}
	return nil
}

// Add records the metadata of one message of an export stream: a new item, or further parts of the preceding item.
func (m *Manifest) Add(x Archived) {
	m.Revision = x.AsOf
	if x.LeftOut() {
		m.Secrets = append(m.Secrets, x.Path())
		return
	}
	x.AsOf = x.Created
	x.Created = 0
	x.Bytes = nil
	x.Parts = slices.Clone(x.Parts)
	for i := range x.Parts {
		x.Parts[i].Bytes = nil
	}
	if n := len(m.Items); n > 0 && len(x.Parts) > 0 && m.Items[n-1].Address == x.Address {
		m.Items[n-1].Parts = append(m.Items[n-1].Parts, x.Parts...)
		return
	}
	m.Items = append(m.Items, x)
}

// WriteArchive writes a zip file to w. It contains each item as area/group/key, the items' parts in a
// separate directory, and the manifest. next returns the messages of an export stream in order, and
// io.EOF after the last.
func WriteArchive(w io.Writer, next func() (*Archived, error)) error {
	z := zip.NewWriter(w)
	m := Manifest{Items: []Archived{}}
	for {
		x, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}

		for _, f := range x.Files() {
			out, err := z.Create(f.Name)
			if err != nil {
				return err
			}
			if _, err := out.Write(f.Bytes); err != nil {
				return err
			}
		}
		m.Add(*x)
	}

	f, err := z.Create(ManifestName)
	if err != nil {
		return err
	}
	enc := json.NewEncoder(f)
	enc.SetIndent("", "  ")
	if err := enc.Encode(m); err != nil {
		return err
	}
	return z.Close()
}
