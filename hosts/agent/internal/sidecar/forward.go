package sidecar

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"time"

	"nekoq/internal/wake"
)

// headerDelay is how long the header of a response waits to be written together with the body.
const headerDelay = 10 * time.Millisecond

type buffer = [32 << 10]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// forward passes a request to an instance, and the response back. If that breaks off, it panics with
// http.ErrAbortHandler. It replaces httputil.ReverseProxy, which drops trailers, fields and the first bytes of upgrades.
func (r *route) forward(w http.ResponseWriter, req *http.Request) {
	if req.ProtoMajor == 1 && isStreamed(req) {
		// Otherwise the server discards the rest of an HTTP/1 body when the response begins.
		_ = http.NewResponseController(w).EnableFullDuplex()
		if expectsContinue(req) {
			appConnOf(req).suppressContinue(w)
		}
	}
	if err := r.awaitReady(req.Context()); err != nil {
		r.proxyError(w, req, err)
		return
	}

	ctx, stopInterim := relayInterim(w, req)
	res, err := r.roundTrip(outgoing(ctx, req, *r.token.Load()))
	stopInterim()
	if err != nil {
		r.proxyError(w, req, err)
		return
	}
	defer res.Body.Close()

	switch {
	case res.StatusCode == http.StatusSwitchingProtocols:
		err = tunnel(w, req, res)
	case req.ProtoMajor == 1 && req.Method == http.MethodConnect && res.StatusCode < http.StatusMultipleChoices:
		err = errors.New("the sidecar does not support CONNECT tunnels")
	default:
		respond(w, req, res)
	}
	if err != nil {
		r.proxyError(w, req, err)
	}
}

// relayInterim passes on the 1xx responses to a request with the returned context, until stop is called.
func relayInterim(w http.ResponseWriter, req *http.Request) (ctx context.Context, stop func()) {
	var mu sync.Mutex
	wanted := req.ProtoAtLeast(1, 1)

	relay := func(status int, header textproto.MIMEHeader) error {
		mu.Lock()
		defer mu.Unlock()
		if wanted {
			copyEndToEnd(w.Header(), http.Header(header))
			w.WriteHeader(status)
			clear(w.Header())
		}
		return nil
	}
	return httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{Got1xxResponse: relay}), func() {
		mu.Lock()
		defer mu.Unlock()
		wanted = false
	}
}

func respond(w http.ResponseWriter, req *http.Request, res *http.Response) {
	h, control := w.Header(), http.NewResponseController(w)
	copyResponseHeader(h, res)
	upload := unfinishedUpload(res)
	if upload != nil {
		h.Set("Connection", "close")
		defer appConnOf(req).abandonUpload()
	}
	w.WriteHeader(res.StatusCode)

	if err := copyBody(w, res); err != nil {
		_ = control.Flush()
		if !req.ProtoAtLeast(1, 1) && res.ContentLength < 0 {
			appConnOf(req).resetOnClose()
		}
		panic(http.ErrAbortHandler)
	}
	for name, values := range res.Trailer {
		delete(h, name)
		h[http.TrailerPrefix+name] = values
	}

	// An instance that has accepted a request may still be reading it. A chunked response cannot wait
	// for that, because it ends only when the handler returns.
	if upload != nil && res.StatusCode < http.StatusMultipleChoices && res.ContentLength >= 0 {
		_, _ = control.Flush(), appConnOf(req).CloseWrite()
		wake.Wait(req.Context(), upload.closed)
	}
}

// copyBody passes on each part of a body as it arrives.
func copyBody(w http.ResponseWriter, res *http.Response) error {
	control, buf := http.NewResponseController(w), buffers.Get().(*buffer)
	defer buffers.Put(buf)

	for n, err := readFirst(control, res, buf[:]); ; n, err = res.Body.Read(buf[:]) {
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err = errors.Join(err, control.Flush()); err != nil {
			return err
		}
	}
}

// readFirst reads the first part of a body, and sends the header ahead if that may take long.
// The header of an empty response is never sent ahead: gRPC needs it to end the stream.
func readFirst(control *http.ResponseController, res *http.Response, p []byte) (int, error) {
	switch {
	case res.ContentLength < 0:
		_ = control.Flush()
	case res.ContentLength > 0:
		flushed := make(chan error, 1)
		timer := time.AfterFunc(headerDelay, func() { flushed <- control.Flush() })
		defer func() {
			if !timer.Stop() {
				<-flushed
			}
		}()
	}
	return res.Body.Read(p)
}

// tunnel connects the app with an instance that has switched protocols. It fails only before it has responded.
func tunnel(w http.ResponseWriter, req *http.Request, res *http.Response) error {
	instance, ok := res.Body.(io.ReadWriteCloser)
	if !ok || !offersUpgrade(req) || unfinishedUpload(res) != nil {
		return errors.New("the instance switched protocols unexpectedly")
	}
	app, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return err
	}
	closeBoth := func() { _, _ = app.Close(), instance.Close() }
	defer closeBoth()
	defer context.AfterFunc(appConnOf(req).ctx, closeBoth)()

	_, _ = buffered.WriteString("HTTP/1.1 " + res.Status + "\r\n")
	_ = res.Header.Write(buffered)
	_, _ = buffered.WriteString("\r\n")
	_ = buffered.Flush() // after a failure, copying fails too

	pass := func(to io.WriteCloser, from io.Reader) {
		if _, err := io.Copy(to, from); err != nil || closeWrite(to) != nil {
			closeBoth()
		}
	}
	var sending sync.WaitGroup
	sending.Go(func() { pass(instance, buffered.Reader) })
	pass(app, instance)
	sending.Wait()
	return nil
}
