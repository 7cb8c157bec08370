package api

// WatchFolderRequest lists and then watches a folder, which is a key prefix that ends with a slash.
type WatchFolderRequest struct {
	Path     string `json:"path" maxBytes:"16384" doc:"Folder to watch, including the trailing slash."`
	Revision uint64 `json:"revision,omitempty" doc:"Return the changes after this revision. If omitted, the existing keys are returned first."`
}

// FolderStep is one message of a folder watch. If the request has no Revision, the first message lists
// the existing keys, and may be empty. Any other message without events only reports progress up to
// Revision.
type FolderStep struct {
	Revision uint64
	Events   []FolderEvent
}

// FolderEvent is an existing key or a change to a key.
type FolderEvent struct {
	Kind FolderKind
	KV   KV
}

// FolderKind is the type of a [FolderEvent].
type FolderKind string

// The types of folder events.
const (
	FolderExisting FolderKind = "existing"
	FolderCreated  FolderKind = "created"
	FolderModified FolderKind = "modified"
	FolderDeleted  FolderKind = "deleted"
)
