// SPDX-License-Identifier: Apache-2.0

// Package holdfast has locks of a Holdfast server. Copy this file into your project; it needs Go 1.19 and no modules.
//
//	err := holdfast.WithLock(ctx, "invoices/42", nil, func(ctx context.Context, lock holdfast.Lock) error {
//		return storage.Write(ctx, invoice, lock.Token) // ctx ends when the lock is lost
//	})
//
// $HOLDFAST_URL is the address of the server, by default http://127.0.0.1:8600, and $HOLDFAST_TOKEN your token.
package holdfast

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

var (
	// ErrTimeout means that the lock did not become free in time.
	ErrTimeout = errors.New("the lock is not free")
	// ErrLost means that the lock ended before the work did.
	ErrLost = errors.New("the lock was lost")
)

const (
	longestCall   = 10 * time.Second // for which the server waits in one call; short, so that one that hangs is left soon
	longestOutage = 30 * time.Second // after which a request for a lock fails
	margin        = 0.1              // the part of the lease that is left for the work to stop
)

// Options says how to take a lock. The zero value waits without a limit for an exclusive lock.
type Options struct {
	Wait  time.Duration // how long to wait for the lock; negative for not at all
	Lease time.Duration // after what time the lock ends if this program dies; 30 s if it is zero
	Mode  string        // such as "shared"
	Label string        // a description for people
}

// Lock is a lock that this program holds.
type Lock struct {
	Name  string
	Token uint64 // the fencing token: send it with each write, and let the storage refuse lower ones
}

type hold struct {
	Name    string `json:"name"`
	Request string `json:"request"`
}

type request struct {
	*hold
	Holds []hold  `json:"holds,omitempty"`
	Lease float64 `json:"lease,omitempty"`
	Wait  float64 `json:"wait,omitempty"`
	Mode  string  `json:"mode,omitempty"`
	Label string  `json:"label,omitempty"`
}

type answer struct {
	status       int // 0 if there was no answer
	sent         time.Time
	retryAfter   time.Duration
	Code         string  `json:"code"`
	Detail       string  `json:"detail"`
	OutcomeKnown bool    `json:"outcome_known"`
	Token        uint64  `json:"fencing_token,string"`
	Waited       float64 `json:"waited_s"`
	Expires      float64 `json:"expires_in_s"`
	RenewEvery   float64 `json:"renew_every_s"`
}

// validUntil counts from when the request was sent, because the answer may have taken long.
func (a answer) validUntil() time.Time { return a.sent.Add(seconds(a.Waited + a.Expires*(1-margin))) }

func (a answer) renewAt() time.Time { return a.sent.Add(seconds(a.Waited + a.RenewEvery)) }

// WithLock holds a lock while work runs. The context of work ends when the lock is lost, and the result is then ErrLost.
func WithLock(
	ctx context.Context, name string, options *Options, work func(context.Context, Lock) error,
) (err error) {
	if options == nil {
		options = &Options{}
	}
	members := request{Lease: 30, Mode: options.Mode, Label: options.Label}
	if options.Lease > 0 {
		members.Lease = options.Lease.Seconds()
	}
	held := &hold{Name: name, Request: newID()}
	grant, err := acquire(ctx, held, members, options.Wait)
	if err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	// Renewals go on when ctx ends, because the work may still need the lock to clean up.
	renewing, end := context.WithCancel(context.Background())
	lost := make(chan bool, 1)
	go func() {
		isLost := renew(renewing, *held, members.Lease, grant)
		if isLost {
			stop()
		}
		lost <- isLost
	}()
	defer func() { // also if work panics
		end()
		if <-lost || !release(*held) {
			err = fmt.Errorf("%s: %w", name, ErrLost)
		}
		stop()
	}()
	return work(working, Lock{Name: name, Token: grant.Token})
}

func acquire(ctx context.Context, held *hold, members request, wait time.Duration) (a answer, err error) {
	started := time.Now()
	answered := started
	defer func() {
		if err != nil && (a.status == 0 || a.status == 202) {
			release(*held) // the request may be in the queue
		}
	}()
	for {
		sent := time.Now()
		limit := longestCall
		if left := wait - sent.Sub(started); wait != 0 && left < limit {
			limit = left
		}
		if limit < 0 {
			limit = 0
		}
		members.hold, members.Wait = held, limit.Seconds()
		a = call(ctx, "locks/acquire", members, limit+5*time.Second)
		now := time.Now()
		switch {
		case ctx.Err() != nil && a.status != 200:
			return a, ctx.Err()
		case a.status == 200 && now.Before(a.renewAt()):
			return a, nil
		case a.status == 200: // the answer came too late; the same request restarts the lease
			if now.Sub(answered) >= longestOutage {
				return a, fmt.Errorf("%s: the server answers too late", held.Name)
			}
		case a.status == 202 || a.Code == "busy":
			if answered = now; wait != 0 && now.Sub(started) >= wait {
				return a, fmt.Errorf("%s: %w", held.Name, ErrTimeout)
			}
		case a.status == 410: // the lock came and ended while no answer arrived
			held.Request = newID()
		case a.isWorthRepeating() && now.Sub(answered) < longestOutage:
			pause(ctx, a.retryAfter)
		default:
			return a, fmt.Errorf("%s: status %d: %s", held.Name, a.status, a.Detail)
		}
	}
}

// renew renews a lock until ctx ends, and returns true if the lock is lost.
func renew(ctx context.Context, held hold, lease float64, grant answer) bool {
	next := grant.renewAt()
	for {
		pause(ctx, shorter(time.Until(next), time.Until(grant.validUntil())))
		left, every := time.Until(grant.validUntil()), seconds(grant.RenewEvery)
		if ctx.Err() != nil || left <= 0 {
			return ctx.Err() == nil
		}
		a := call(ctx, "holds/renew", request{Holds: []hold{held}, Lease: lease}, shorter(every, left))
		switch a.status {
		case 200:
			grant, next = a, a.renewAt()
		case 410:
			return true
		default:
			next = time.Now().Add(every / 10)
		}
	}
}

// release returns false if the server says that the lock was lost before.
func release(held hold) bool {
	for attempt := 0; attempt < 3; attempt++ {
		time.Sleep(time.Duration(attempt) * 500 * time.Millisecond)
		a := call(context.Background(), "holds/release", request{Holds: []hold{held}}, 5*time.Second)
		if a.status == 200 || a.status == 410 {
			// After a lost answer, 410 can mean that the first call has released the lock.
			return a.status == 200 || attempt > 0
		}
	}
	return true // the lock ends with its lease
}

func call(ctx context.Context, path string, body request, timeout time.Duration) (a answer) {
	a.sent = time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fail := func(err error) answer { return answer{Detail: err.Error(), retryAfter: 500 * time.Millisecond} }
	address := os.Getenv("HOLDFAST_URL")
	if address == "" {
		address = "http://127.0.0.1:8600"
	}
	data, err := json.Marshal(body)
	if err != nil {
		return fail(err)
	}
	req, err := http.NewRequestWithContext(
		ctx, http.MethodPost, strings.TrimRight(address, "/")+"/v1/"+path, bytes.NewReader(data))
	if err != nil {
		return fail(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if token := os.Getenv("HOLDFAST_TOKEN"); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := http.DefaultClient.Do(req)
	if err != nil {
		return fail(err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&a); err != nil && response.StatusCode < 400 {
		return fail(err)
	}
	a.status, a.retryAfter = response.StatusCode, 500*time.Millisecond
	if after, err := strconv.Atoi(response.Header.Get("Retry-After")); err == nil {
		a.retryAfter = time.Duration(after) * time.Second
	}
	return a
}

func (a answer) isWorthRepeating() bool {
	return a.status == 0 || a.status == 429 || a.status == 503 || (a.status >= 500 && !a.OutcomeKnown)
}

func newID() string {
	id := make([]byte, 16)
	if _, err := rand.Read(id); err != nil {
		panic(err) // the system has no random numbers
	}
	return hex.EncodeToString(id)
}

func pause(ctx context.Context, length time.Duration) {
	timer := time.NewTimer(length)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

func shorter(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }
