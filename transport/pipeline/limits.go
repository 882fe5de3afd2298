package pipeline

import (
	"time"

	"github.com/conclave-vault/conclave/internal/descriptors"
)

// Limits of the API port, all of them. What strangers can take: maxUnproved connections for handshakeTimeout, and the memory of maxGreetings, each
// with TLS's own bounds (64 KiB of handshake, 256 KiB of certificates). What clients can take: maxInFlight requests of maxRequest; one
// client, maxInFlightPerClient of them.
const (
	// maxRequest leaves room around the largest data (1 MiB) with its associated data, and around a bundle of shares for 64 nodes.
	maxRequest = 2 << 20
	// maxFields bounds the fields of a request, with the items of its lists. A key with all its labels and links has some 400.
	maxFields = 4096
	// maxBody is a request of that size as JSON.
	maxBody = maxRequest / 3 * 4
	// MaxReply leaves room around the largest page of records (2 MiB).
	MaxReply = 8 << 20
	// maxItemFields is maxFields for the items of a batch or a stream's message, together.
	maxItemFields = 4 * maxFields
	// defaultMemory is Config.Memory. Messages up to smallReply are not counted: maxStreams bounds them for each connection.
	defaultMemory = 256 << 20
	smallReply    = 1 << 10
	// streamBytes is what a stream of items can hold: its window, and the message whose items wait.
	streamBytes = window + maxRequest
	// A stream sends its replies when it has maxAnswers or maxAnswerBytes of them, when no item waits, or after maxAnswerWait.
	maxAnswers     = 256
	maxAnswerBytes = 128 << 10
	maxAnswerWait  = time.Millisecond
	// lastAnswerWait is how long a stream that was ended waits for its client to read.
	lastAnswerWait = time.Second
	// slowItem is how long an item takes from which on the next ones run side by side.
	slowItem = 100 * time.Microsecond
	// streamsOwnWorkers need no slot, so that one slow item does not stop a stream on a busy node.
	streamsOwnWorkers = 3
	// window is what a client may send ahead of the server's reading. It is fixed: gRPC's search for a better one costs a ping, there and back, for each call.
	window = maxRequest
	// maxHeaderBytes bounds the headers of a request: gRPC's own take some hundred bytes.
	maxHeaderBytes = 16 << 10
	// maxStreams is how many calls may be under way on one connection; clients wait for their turn and do not fail.
	maxStreams = 128
	// streamWorkers handle calls on stacks that have grown already; one more call gets a goroutine of its own.
	streamWorkers = 64
	// maxInFlight is how many calls may be under way in all; one more is refused before a byte of its message is read.
	maxInFlight = 1024
	// maxInFlightPerClient keeps one client's programs from taking all of these.
	maxInFlightPerClient = maxInFlight / 2
	// keptInFlight are for administrators and custodians, and half of them for whoever has fewer than fewCalls: a ceremony needs two or three at once.
	keptInFlight = maxInFlight / 8
	fewCalls     = 8
	// maxConns bounds connections with a finished handshake; a program has one. See newPort for low limits.
	maxConns = descriptors.Clients
	// maxConnsPerClient is for a service with a thousand processes under one name.
	maxConnsPerClient = maxConns / 4
	// keptConns are for administrators and custodians, and half of them for whoever has fewer than fewConns.
	keptConns = maxConns / 16
	fewConns  = 4
	// maxStrangers bounds connections, and calls, of all certificates together that this node's state does not know: revoked ones, forged ones, and
	// those that were issued a moment ago.
	maxStrangers = 64
	// DefaultCapacity is the part of the machine's cores that clients' calls get. The rest is for raft, leases and what administrators order.
	DefaultCapacity = 0.75
	// maxTurn is how long a call waits for its caller's share of the node's time before it is refused.
	maxTurn = time.Second
	// shareMemory is how long an identity that has stopped calling still counts among those who share.
	shareMemory = 5 * time.Second
	// maxUnproved bounds those that have not finished the handshake, beside maxConns, and maxUnprovedPerHost those of one host.
	maxUnproved        = descriptors.Unauthenticated
	maxUnprovedPerHost = 128
	// maxGreetings bounds the goroutines for them: a connection that has lost its place ends when the signature that it waits for is made.
	maxGreetings = 4 * maxUnproved
	// handshakeTimeout bounds TLS and the first words of HTTP/2 together.
	handshakeTimeout = 5 * time.Second
	// idleTimeout ends a connection without calls; probeTime and probeTimeout one whose other end is gone.
	idleTimeout  = 10 * time.Minute
	probeTime    = time.Minute
	probeTimeout = 20 * time.Second
	// StopTimeout bounds the wait for calls under way when the node stops.
	StopTimeout = 3 * time.Second
	// maxCall bounds a call from its headers on, the arrival of its message included, whatever deadline the client sets.
	maxCall = 2 * time.Minute
	// maxBackup is that bound for an administrator who takes a backup, which may be gigabytes over a slow line.
	maxBackup = 6 * time.Hour
)
