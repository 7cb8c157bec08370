package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"nekoq/services/errs"
)

const (
	// An upload holds one part in memory. The estimate of its size may be four times too low.
	minPartBytes = 5 << 20
	maxParts     = 10_000
	plannedParts = maxParts / 4

	abortTimeout = 10 * time.Second
)

// Put sends Content-MD5, which is the checksum that every store knows, and which object lock requires. It does not
// sign the content, because some stores keep the framing of signed chunks as content.
func (b *bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if _, exact := content.(io.Seeker); exact {
		return b.wrap(ctx, putObject, b.putWhole(ctx, b.prefix+name, content, size))
	}
	return b.wrap(ctx, putObject, b.putStream(ctx, b.prefix+name, content, max(minPartBytes, size/plannedParts)))
}

func (b *bucket) putWhole(ctx context.Context, key string, content io.Reader, size int64) error {
	options := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, DisableMultipart: true}
	_, err := b.client.Client.PutObject(ctx, b.name, key, content, size, options)
	return err
}

// putStream stores content of an unknown size. The library can do that too, but not for Google's endpoint.
func (b *bucket) putStream(ctx context.Context, key string, content io.Reader, partBytes int64) error {
	parts := &partReader{content: content, size: partBytes}
	if err := parts.next(); err != nil {
		return err
	}
	if parts.ended {
		return b.putWhole(ctx, key, bytes.NewReader(parts.part.Bytes()), int64(parts.part.Len()))
	}

	upload, err := b.client.NewMultipartUpload(ctx, b.name, key, minio.PutObjectOptions{})
	if err != nil {
		return err
	}
	if err := b.putParts(ctx, key, upload, parts); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = b.client.AbortMultipartUpload(ctx, b.name, key, upload) // otherwise the bucket's lifecycle rule does
		return err
	}
	return nil
}

// putParts sends the current part and all later ones, and completes the upload.
func (b *bucket) putParts(ctx context.Context, key, upload string, parts *partReader) error {
	var sent []minio.CompletePart
	for parts.part.Len() > 0 {
		number := len(sent) + 1
		if number > maxParts {
			return errs.New(errs.Unavailable, "object %s has outgrown its estimated size, and %d parts of %d bytes", key, maxParts, parts.size)
		}

		data := parts.part.Bytes()
		sum := md5.Sum(data)
		options := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:]), DisableContentSha256: true}
		stored, err := b.client.PutObjectPart(ctx, b.name, key, upload, number, bytes.NewReader(data), int64(len(data)), options)
		if err != nil {
			return err
		}
		// The ETag goes back as it came, with the quotes that the library removes.
		sent = append(sent, minio.CompletePart{PartNumber: number, ETag: `"` + stored.ETag + `"`})

		if err := parts.next(); err != nil {
			return err
		}
	}

	_, err := b.client.CompleteMultipartUpload(ctx, b.name, key, upload, sent, minio.PutObjectOptions{})
	return err
}

// partReader cuts content into parts. All but the last have the same size, as Cloudflare R2 requires.
type partReader struct {
	content io.Reader
	size    int64

	part  bytes.Buffer // empty after the last one
	ended bool         // no content follows part
}

func (r *partReader) next() error {
	r.part.Reset()
	if r.ended {
		return nil
	}

	r.part.Grow(int(r.size) + bytes.MinRead)
	_, err := io.CopyN(&r.part, r.content, r.size)
	if err == io.EOF {
		r.ended = true
		return nil
	}
	return err
}
