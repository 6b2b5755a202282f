package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// A JSON client waits for this time before it connects again.
const backOff = 500 * time.Millisecond

// A client of the JSON gateway, with one HTTP/1.1 connection.
type gateway struct {
	*http.Client
	endpoint string
}

// A request. Values of the type []byte become base64, as the gateway expects.
type object map[string]any

// The fields of the responses that the mix checks. All other fields are skipped.
type (
	jsonHeader struct {
		Revision int64 `json:",string"`
	}
	jsonRecord struct {
		Key         []byte
		Version     int64 `json:",string"`
		ModRevision int64 `json:"mod_revision,string"`
	}
)

func (l link) gateway() gateway {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return l.dial(ctx, address) }
	transport := &http.Transport{TLSClientConfig: l.store.tls.Clone(), DialContext: dial}
	return gateway{&http.Client{Transport: transport}, l.endpoint}
}

// Connects unless there is a connection, and retries as etcd's client does. A member ends a TLS handshake after ten
// seconds, which a busy machine can exceed. The client notices that only in its first request.
func (g gateway) connect(ctx context.Context) error {
	for {
		err := g.getVersion(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		calls.count("JSON reconnect", nil, false)
		time.Sleep(backOff)
	}
}

func (g gateway) getVersion(ctx context.Context) error {
	response, err := g.Do(must(http.NewRequestWithContext(ctx, "GET", g.endpoint+"/version", nil)))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// Returns the body of the response, which the caller must close.
func (g gateway) open(ctx context.Context, path string, request object) (io.ReadCloser, error) {
	if err := g.connect(ctx); err != nil {
		return nil, err
	}
	body := bytes.NewReader(must(json.Marshal(request)))
	response, err := g.Do(must(http.NewRequestWithContext(ctx, "POST", g.endpoint+"/v3/"+path, body)))
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK {
		return response.Body, nil
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", response.Status, err)
	}
	return nil, fmt.Errorf("%s: %s", response.Status, text)
}

func (g gateway) post(ctx context.Context, path string, request object, response any) error {
	body, err := g.open(ctx, path, request)
	if err != nil {
		return err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, response)
}
