package api

import (
	"cmp"
	"strings"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// Limits of packages.
const (
	PartBytes       = 1 << 20
	MaxPackageBytes = 1 << 30

	// maxContentBytes has room for the largest unpacked package, and the headers of its files.
	maxContentBytes = 6 << 30
)

const packageRoute = appRoute + "/packages/{hash}"

// The operations on packages. A package belongs to the app that it was uploaded for. Another app can
// use it only after uploading the same bytes, so a hash alone gives no access. The app need not exist yet.
var (
	UploadPackage = operation.Call[PackagePart, Upload]{
		Name: "packages.upload", Method: 0x0860, Effect: operation.Repeat,
		Route: "PUT " + packageRoute, Summary: "Upload a package, or a part of it",
		Text: "The upload is complete when all bytes have arrived, match the hash and are synced on a majority of the nodes. " +
			"A request without content returns the offset at which an interrupted upload continues. Bytes that have arrived already are ignored.",
		Needs: func(r *PackagePart) []auth.Demand { return r.need(auth.Write) },
	}
	GetPackage = operation.Call[PackageRef, StoredPackage]{
		Name: "packages.get", Method: 0x0861, Route: "GET " + packageRoute, Summary: "Get the size and origin of a package",
		Needs: func(r *PackageRef) []auth.Demand { return r.need(auth.Read) },
	}
	ListPackages = operation.Call[ListPackagesRequest, PackageList]{
		Name: "packages.list", Method: 0x0862, Route: "GET " + appRoute + "/packages", Summary: "List the packages of an app",
		Needs: func(r *ListPackagesRequest) []auth.Demand { return r.need(auth.Read) },
	}
	DeletePackage = operation.Call[PackageRef, operation.Empty]{
		Name: "packages.delete", Method: 0x0863, Effect: operation.Write,
		Route: "DELETE " + packageRoute, Summary: "Delete a package that no release uses",
		Needs: func(r *PackageRef) []auth.Demand { return r.need(auth.Write) },
	}
	DownloadPackage = operation.Stream[DownloadRequest, PackageChunk]{
		Name: "packages.download", Method: 0x0864, Noted: "download", Route: "GET " + packageRoute + "/content", Summary: "Download a package",
		Needs: func(r *DownloadRequest) []auth.Demand {
			return need(auth.Read, PackageResource(cmp.Or(r.Area, DefaultArea), r.Name))
		},
	}
	MatchPackage = operation.Call[MatchPackageRequest, PackageMatch]{
		Name: "packages.match", Method: 0x0869, Long: true, NativeOnly: "only the CLI compresses directories; other clients upload finished archives",
		Summary: "Find the deployed package that has the same content in another compression",
		Needs: func(r *MatchPackageRequest) []auth.Demand {
			if r.AsReader { // who may download the package can compare it anyway
				return need(auth.Read, PackageResource(cmp.Or(r.Area, DefaultArea), r.Name))
			}
			return r.need(auth.Write)
		},
	}
	DownloadAsHost = operation.Stream[PackageRange, PackageChunk]{
		Name: "packages.agent_download", Method: 0x0865, NativeOnly: forAgents,
		Summary: "Download a package of one of the host's apps", Needs: AsAgent[PackageRange],
	}

	FindUpload = operation.Call[FindUploadRequest, Upload]{
		Name: "packages.node_find_upload", Method: 0x0866, NativeOnly: betweenNodes,
		Summary: "Get a node's share of an upload", Needs: Internal[FindUploadRequest],
	}
	ReplicatePackage = operation.Call[ReplicateRequest, operation.Empty]{
		Name: "packages.node_replicate", Method: 0x0867, Effect: operation.Repeat, NativeOnly: betweenNodes,
		Summary: "Make a node copy and sync a package", Needs: Internal[ReplicateRequest],
	}
	CopyPackage = operation.Stream[CopyRequest, PackageChunk]{
		Name: "packages.node_copy", Method: 0x0868, NativeOnly: betweenNodes,
		Summary: "Read a node's copy of a package", Needs: Internal[CopyRequest],
	}
)

// PackageResource is the permission resource package/AREA/APP, which guards the content of an app's packages.
func PackageResource(area, app string) auth.Resource { return inArea("package", area, app) }

// CheckHash validates the hash of a package. A valid hash is also safe as a file name.
func CheckHash(field, hash string) error {
	if len(hash) != 64 || strings.Trim(hash, "0123456789abcdef") != "" {
		return errs.Invalid(field, hash, "a SHA-256 of 64 lowercase hexadecimal digits, as sha256sum prints it")
	}
	return nil
}

// Package is an archive that the cluster stores.
type Package struct {
	Hash string `json:"hash" maxBytes:"64" doc:"SHA-256 of the file, in lowercase hexadecimal."`
	Size int64  `json:"size" doc:"Size in bytes."`
}

// StoredPackage is a package of an app.
type StoredPackage struct {
	Package
	Actor    string    `json:"actor" doc:"Who uploaded it last."`
	Uploaded time.Time `json:"uploaded" doc:"When it was last uploaded."`
	InUse    bool      `json:"in_use" doc:"Whether a release uses it. If none does, it is deleted hosts.package_grace after its upload."`
}

// PackageRef names a package of an app.
type PackageRef struct {
	AppRef
	Hash string `json:"hash" maxBytes:"64" doc:"SHA-256 of the file, in lowercase hexadecimal."`
}

// ListPackagesRequest asks for a page of packages.
type ListPackagesRequest struct {
	AppRef
	operation.Page
}

// PackageList is a page of packages.
type PackageList struct {
	Packages []StoredPackage `json:"packages" doc:"Packages in the order of their hashes."`
	operation.Next
}

// PackagePart is a part of an upload.
type PackagePart struct {
	PackageRef
	operation.OnNode
	Size   int64  `json:"size" doc:"Size of the whole package in bytes, at most 1 GiB."`
	Offset int64  `json:"offset,omitempty" doc:"Position of the part in the package."`
	Data   []byte `json:"data,omitempty" maxBytes:"1048576" doc:"Content of the part."`
}

// Fields is the binary form.
func (p *PackagePart) Fields(c *record.Codec) {
	c.String(&p.Area)
	c.String(&p.Name)
	c.String(&p.Hash)
	c.String(&p.Node)
	c.Int(&p.Size)
	c.Int(&p.Offset)
	c.Bytes(&p.Data)
}

// Append encodes the part.
func (p *PackagePart) Append(b []byte) []byte { return record.Append(b, p) }

// Decode reads what Append wrote, and keeps b.
func (p *PackagePart) Decode(b []byte) error { return operation.DecodeFields(b, p) }

// Upload is the progress of an upload.
type Upload struct {
	Node     string `json:"node" doc:"Node that holds the upload. Name it in the requests for further parts."`
	Offset   int64  `json:"offset" doc:"Number of bytes that have arrived. The next part starts here."`
	Complete bool   `json:"complete" doc:"True if the package is stored, so that a release can use it."`
}

// MatchPackageRequest describes a tar.gz file that the caller is about to upload.
type MatchPackageRequest struct {
	PackageRef
	Platform string         `json:"platform" maxBytes:"256" doc:"Key of the package in the app's definition."`
	Content  PackageContent `json:"content" doc:"The archive before its compression."`
	AsReader bool           `json:"as_reader,omitempty" doc:"Ask with the permission to download the app's packages, in place of that to deploy it."`
}

// PackageContent identifies the uncompressed bytes of a package. Unlike the package's hash, it does not depend on
// the compressor, whose output changes with the version of Go.
type PackageContent struct {
	Hash  string `json:"hash" maxBytes:"64" doc:"SHA-256, in lowercase hexadecimal."`
	CRC32 uint32 `json:"crc32" doc:"The checksum that gzip stores."`
	Size  int64  `json:"size" doc:"Size in bytes, at most 6 GiB."`
}

// Check validates the hash and the size.
func (c PackageContent) Check() error {
	if c.Size < 1 || c.Size > maxContentBytes {
		return errs.Invalid("content.size", c.Size, "1 byte to 6 GiB")
	}
	return CheckHash("content.hash", c.Hash)
}

// PackageMatch says whether an upload is needed.
type PackageMatch struct {
	Hash string `json:"hash,omitempty" doc:"The package to use in place of the caller's. If it is empty, the caller uploads its own."`
}

// PackageRange asks for a package from an offset to its end.
type PackageRange struct {
	Hash   string `json:"hash" maxBytes:"64" doc:"SHA-256 of the file, in lowercase hexadecimal."`
	Offset int64  `json:"offset,omitempty" doc:"Number of bytes to skip, to resume a download."`
	Verify bool   `json:"verify,omitempty" doc:"Makes the node check its copy first, and replace it if it is damaged."`
}

// DownloadRequest asks for the content of a package of an app.
type DownloadRequest struct {
	AppRef
	PackageRange
}

// PackageChunk is the next bytes of a package.
type PackageChunk struct {
	Size int64  `json:"size" doc:"Size of the whole package in bytes."`
	Data []byte `json:"data" doc:"The next bytes."`
}

// Append encodes the chunk.
func (c *PackageChunk) Append(b []byte) []byte {
	return append(record.AppendUints(b, uint64(c.Size)), c.Data...)
}

// Decode reads what Append wrote, and keeps b.
func (c *PackageChunk) Decode(b []byte) error {
	r := record.NewReader(b)
	c.Size = int64(r.Uint())
	c.Data = r.Rest()
	return r.Err("a package chunk")
}

// FindUploadRequest asks a node how much of an upload it holds.
type FindUploadRequest struct {
	PackageRef
	operation.OnNode
}

// ReplicateRequest makes a node copy a package.
type ReplicateRequest struct {
	Package
	operation.OnNode
	From   string `json:"from" maxBytes:"256" doc:"Node that has the package."`
	Verify bool   `json:"verify,omitempty" doc:"Makes the node check a copy that it has already."`
}

// CopyRequest asks a node for its copy of a package.
type CopyRequest struct {
	Package
	operation.OnNode
}
