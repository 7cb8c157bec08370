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

	u := streamUpload{
		bucket:  b,
		key:     b.prefix + name,
		parts:   partReader{content: content, size: max(minPartBytes, size/plannedParts)},
		retrier: newRetrier(Retry{Limit: uploadRetryLimit}),
	}
	return u.run(ctx)
}

func (b *bucket) putWhole(ctx context.Context, key string, content io.Reader, size int64) error {
	options := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, DisableMultipart: true}
	_, err := b.client.Client.PutObject(ctx, b.name, key, content, size, options)
	return err
}

// streamUpload stores content of an unknown size. The library can do that too, but not for Google's endpoint.
// The caller cannot send a stream again, so the upload repeats each of its requests.
type streamUpload struct {
	*bucket
	key     string
	parts   partReader
	retrier *retrier

	id        string // of the multipart upload
	sent      []minio.CompletePart
	sentBytes int64
}

func (u *streamUpload) run(ctx context.Context) error {
	if err := u.parts.next(); err != nil {
		return err
	}
	if u.parts.ended {
		return u.repeat(ctx, u.putOnlyPart)
	}

	if err := u.repeat(ctx, u.begin); err != nil {
		return err
	}
	if err := u.putParts(ctx); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = u.client.AbortMultipartUpload(ctx, u.name, u.key, u.id) // otherwise the bucket's lifecycle rule does
		return err
	}
	return nil
}

// repeat sends a request until it succeeds, fails for good, or has failed for too long.
func (u *streamUpload) repeat(ctx context.Context, request func(context.Context) error) error {
	return u.retrier.do(ctx, func() error { return u.wrap(ctx, putObject, request(ctx)) })
}

func (u *streamUpload) putOnlyPart(ctx context.Context) error {
	data := u.parts.part.Bytes()
	return u.putWhole(ctx, u.key, bytes.NewReader(data), int64(len(data)))
}

func (u *streamUpload) begin(ctx context.Context) (err error) {
	u.id, err = u.client.NewMultipartUpload(ctx, u.name, u.key, minio.PutObjectOptions{})
	return err
}

// putParts sends the current part and all later ones, and completes the upload.
func (u *streamUpload) putParts(ctx context.Context) error {
	for u.parts.part.Len() > 0 {
		if len(u.sent) == maxParts {
			return errs.New(errs.Unavailable, "object %s has outgrown its estimated size, and %d parts of %d bytes", u.key, maxParts, u.parts.size)
		}
		if err := u.repeat(ctx, u.putPart); err != nil {
			return err
		}
		if err := u.parts.next(); err != nil {
			return err
		}
	}
	return u.repeat(ctx, u.complete)
}

func (u *streamUpload) putPart(ctx context.Context) error {
	number := len(u.sent) + 1
	data := u.parts.part.Bytes()
	sum := md5.Sum(data)
	options := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:]), DisableContentSha256: true}
	stored, err := u.client.PutObjectPart(ctx, u.name, u.key, u.id, number, bytes.NewReader(data), int64(len(data)), options)
	if err != nil {
		return err
	}

	// The ETag goes back as it came, with the quotes that the library removes.
	u.sent = append(u.sent, minio.CompletePart{PartNumber: number, ETag: `"` + stored.ETag + `"`})
	u.sentBytes += int64(len(data))
	return nil
}

func (u *streamUpload) complete(ctx context.Context) error {
	_, err := u.client.CompleteMultipartUpload(ctx, u.name, u.key, u.id, u.sent, minio.PutObjectOptions{})
	if minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
		return err
	}

	// An attempt whose response was lost may have completed it.
	object, statErr := u.client.StatObject(ctx, u.name, u.key, minio.StatObjectOptions{})
	switch {
	case statErr == nil && object.Size == u.sentBytes:
		return nil
	case statErr == nil || minio.ToErrorResponse(statErr).Code == minio.NoSuchKey:
		return err
	default:
		return statErr
	}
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
	r.ended = err == io.EOF
	if err != nil && !r.ended {
		return errs.From(err)
	}
	return nil
}
