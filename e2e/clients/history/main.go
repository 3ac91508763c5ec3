// The client of failover trials, of the nemesis and of compaction, in twmb/franz-go. Verbs and lines are described in
// ../README.md.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// Whoever waits for ten seconds, as is the default, does not show how long the brokers take. Five
	// requests to a broker that is cut off are given up one after the other, with two dials each, before
	// another leader is sent anything: ten dials.
	patience = 50 * time.Millisecond
	timeout  = time.Second
	overhead = 100 * time.Millisecond
	dial     = 20 * time.Millisecond
	// Replaces overhead if PATIENT is set. On a busy machine, a broker takes longer than overhead to answer a connection's
	// first request. Clients that reconnect each time then open connections faster than the broker accepts them.
	patientOverhead = 2 * time.Second
	// How old it lets become what it knows of leaders.
	refresh = 250 * time.Millisecond
	// How often records are handed to the client.
	tick = 5 * time.Millisecond
	// How long the last acknowledgements may take.
	last = 60 * time.Second
	// How many records may wait for their acknowledgement: half a minute without brokers.
	waiting = 200_000
	// More than a topic takes that nobody has set (1 MiB), and how often that much is sent.
	tooLarge    = 1_200_000
	refuseEvery = 500 * time.Millisecond
	// With BURSTS set, a run of records has this much padding, this often. That is too much for a broker's journal.
	burstBytes   = 200 << 10
	burstRecords = 2
	burstEvery   = 250 * time.Millisecond
)

var (
	output sync.Mutex
	buffer = bufio.NewWriter(os.Stdout)
	lines  = json.NewEncoder(buffer)
)

type line map[string]any

func say(said line) {
	output.Lock()
	defer output.Unlock()
	if err := lines.Encode(said); err != nil {
		log.Fatal(err)
	}
	if err := buffer.Flush(); err != nil {
		log.Fatal(err)
	}
}

func now() int64 { return time.Now().UnixMicro() }

func connect(brokers string, options ...kgo.Opt) *kgo.Client {
	requestOverhead := overhead
	if os.Getenv("PATIENT") != "" {
		requestOverhead = patientOverhead
	}
	return open(brokers, append(options,
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.MetadataMaxAge(refresh),
		kgo.RequestTimeoutOverhead(requestOverhead),
		kgo.Dialer(reach))...)
}

// reach connects within `dial` of knowing where to. A name takes longer on Kubernetes, several questions to its DNS: were
// they to share that time, a client on a busy machine would never get through, and keep the DNS busy with trying.
func reach(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupIP(asking, "ip4", host)
	if err != nil {
		// As a dialer says it: the client tries again after that, and gives records up after an error that it does not know.
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	dialer := net.Dialer{Timeout: dial}
	conn, err := dialer.DialContext(ctx, network, net.JoinHostPort(found[0].String(), port))
	if dir := os.Getenv("TLS_DIR"); err == nil && dir != "" {
		return secure(conn, host, dir), nil
	}
	return conn, err
}

func open(brokers string, options ...kgo.Opt) *kgo.Client {
	options = append(options,
		// A broker that is killed at a connection's first request is no missing login.
		kgo.AlwaysRetryEOF(),
		kgo.SeedBrokers(strings.Split(brokers, ",")...),
		kgo.MetadataMinAge(patience),
		kgo.RetryBackoffFn(func(int) time.Duration { return patience }))
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

// inputEnds is closed when the program's input is: it is time to stop.
func inputEnds() <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
			log.Print(err)
		}
		close(ended)
	}()
	return ended
}

// send sends so many records per second, one partition after the other, until its input ends.
func send(brokers, topic string, partitions int, producer uint64, rate int, acks string) {
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProduceRequestTimeout(timeout),
		kgo.MaxBufferedRecords(waiting),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		// A topic that a broker does not know yet, or not any more, is a fault like others.
		kgo.UnknownTopicRetries(-1),
	}
	if acks == "1" {
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	}
	client := connect(brokers, options...)
	ended := inputEnds()
	ticker := time.NewTicker(tick)
	next := make([]uint64, partitions)
	begun, sent := time.Now(), 0
	hasBursts, burstAt, burstLeft := os.Getenv("BURSTS") != "", begun, 0
	for {
		select {
		case <-ended:
			ctx, cancel := context.WithTimeout(context.Background(), last)
			defer cancel()
			if err := client.Flush(ctx); err != nil {
				log.Printf("some records were never acknowledged: %v", err)
			}
			numbers := line{"event": "sent", "next": next}
			say(numbers)
			os.Exit(0)
		case <-ticker.C:
		}
		// Bursts do not pile up while the brokers are down.
		if hasBursts && time.Since(burstAt) >= burstEvery && client.BufferedProduceBytes() < burstRecords*burstBytes {
			burstAt, burstLeft = time.Now(), burstRecords
		}
		due := int(time.Since(begun).Seconds() * float64(rate))
		for ; sent < due; sent++ {
			partition := sent % partitions
			number := next[partition]
			// Full, or a client that gave up: the number is not used, and tried again later.
			record := &kgo.Record{Partition: int32(partition), Value: value(producer, partition, number)}
			if client.BufferedProduceRecords() >= waiting {
				break
			}
			if burstLeft > 0 {
				burstLeft--
				record.Value = append(record.Value, make([]byte, burstBytes)...)
			}
			next[partition]++
			handed := time.Now()
			client.Produce(context.Background(), record, func(r *kgo.Record, err error) {
				if err != nil {
					say(line{"event": "failed", "at": now(), "partition": r.Partition, "number": number, "error": err.Error()})
					return
				}
				say(line{"event": "acked", "at": now(), "partition": r.Partition, "number": number, "offset": r.Offset,
					"waited": time.Since(handed).Microseconds()})
			})
		}
	}
}

// sendTooLarge sends records that must be refused, one after the other, until its input ends.
func sendTooLarge(brokers, topic string, partitions int, producer uint64) {
	client := connect(brokers,
		kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProduceRequestTimeout(timeout),
		kgo.ProducerBatchMaxBytes(2*tooLarge),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1))
	ctx, stop := context.WithCancel(context.Background())
	ended := inputEnds()
	go func() {
		<-ended
		stop()
	}()
	pace := time.NewTicker(refuseEvery)
	for number := uint64(0); ctx.Err() == nil; number++ {
		partition := int(number) % partitions
		large := append(value(producer, partition, number), make([]byte, tooLarge)...)
		record := &kgo.Record{Partition: int32(partition), Value: large}
		err := client.ProduceSync(ctx, record).FirstErr()
		said := line{"at": now(), "partition": partition, "number": number}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			said["event"], said["offset"] = "acked", record.Offset
		case errors.Is(err, kerr.MessageTooLarge):
			said["event"] = "refused"
		default:
			said["event"], said["error"] = "failed", err.Error()
		}
		say(said)
		<-pace.C
	}
}

// each sends one record to each partition of all topics whenever a line comes in, until its input ends. Partitions
// are counted through from the first topic to the last. It is as patient with answers as clients are by default.
func each(brokers string, topics []string, partitions int) {
	client := open(brokers,
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedRecords(waiting),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1))
	rounds := bufio.NewScanner(os.Stdin)
	for round := uint64(0); rounds.Scan(); round++ {
		for index := range partitions * len(topics) {
			record := &kgo.Record{
				Topic:     topics[index/partitions],
				Partition: int32(index % partitions),
				Value:     value(1, index, round),
			}
			client.Produce(context.Background(), record, func(r *kgo.Record, err error) {
				if err != nil {
					say(line{"event": "failed", "at": now(), "partition": index, "number": round, "error": err.Error()})
					return
				}
				say(line{"event": "acked", "at": now(), "partition": index, "number": round, "offset": r.Offset})
			})
		}
	}
}

// value holds who sent it, to which partition, and as which record there.
func value(producer uint64, partition int, number uint64) []byte {
	return binary.BigEndian.AppendUint64(nil, producer<<56|uint64(partition)<<40|number)
}

func offsetsOf(topic string, partitions int, at kgo.Offset) kgo.Opt {
	offsets := map[int32]kgo.Offset{}
	for partition := range partitions {
		offsets[int32(partition)] = at
	}
	return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets})
}

// sayRead tells what a poll gave, partition by partition.
func sayRead(fetches kgo.Fetches) {
	fetches.EachError(func(_ string, partition int32, err error) {
		log.Printf("partition %d: %v", partition, err)
		var loss *kgo.ErrDataLoss
		if errors.As(err, &loss) {
			say(line{"event": "loss", "partition": partition, "detail": err.Error()})
		}
	})
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if len(p.Records) == 0 {
			return
		}
		records := make([][2]uint64, 0, len(p.Records))
		for _, r := range p.Records {
			records = append(records, [2]uint64{uint64(r.Offset), binary.BigEndian.Uint64(r.Value)})
		}
		say(line{"event": "read", "at": now(), "partition": p.Partition, "records": records})
	})
}

// endsOf asks where partitions end. Leaders may go home while it does; whoever waits for us says how long that may take.
func endsOf(ctx context.Context, admin *kadm.Client, topic string) kadm.ListedOffsets {
	for {
		ends, err := admin.ListEndOffsets(ctx, topic)
		if err == nil {
			err = ends.Error()
		}
		switch {
		case err == nil:
			return ends
		case !kerr.IsRetriable(err):
			log.Fatal(err)
		}
		log.Printf("the ends are not known yet: %v", err)
		time.Sleep(100 * time.Millisecond)
	}
}

// read reads all partitions from their beginning, until its input ends; or as far as they went when it began.
func read(brokers, topic string, partitions int, onlyToEnd bool) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	left := map[int32]int64{}
	if onlyToEnd {
		admin := kadm.NewClient(connect(brokers))
		endsOf(ctx, admin, topic).Each(func(end kadm.ListedOffset) {
			say(line{"event": "end", "partition": end.Partition, "offset": end.Offset})
			if end.Offset > 0 {
				left[end.Partition] = end.Offset
			}
		})
		admin.Close()
		if len(left) == 0 {
			return
		}
	}
	client := connect(brokers, offsetsOf(topic, partitions, kgo.NewOffset().AtStart()))
	ended := inputEnds()
	go func() {
		<-ended
		stop()
	}()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			os.Exit(0)
		}
		sayRead(fetches)
		fetches.EachRecord(func(r *kgo.Record) {
			if end, ok := left[r.Partition]; ok && r.Offset+1 >= end {
				delete(left, r.Partition)
			}
		})
		if onlyToEnd && len(left) == 0 {
			os.Exit(0)
		}
	}
}

// group reads as a member, and commits after each poll what it read.
func group(brokers, topic, name string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	change := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			if partitions := topics[topic]; len(partitions) > 0 {
				say(line{"event": event, "at": now(), "partitions": partitions})
			}
		}
	}
	client := connect(brokers,
		kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.Balancers(kgo.RangeBalancer()),
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(change("assigned")),
		kgo.OnPartitionsRevoked(change("revoked")),
		kgo.OnPartitionsLost(change("revoked")))
	for {
		fetches := client.PollRecords(ctx, 5000)
		if ctx.Err() != nil {
			break
		}
		sayRead(fetches)
		within, cancel := context.WithTimeout(ctx, 4*time.Second)
		client.CommitOffsetsSync(within, client.UncommittedOffsets(), committed)
		cancel()
		client.AllowRebalance()
	}
	client.CloseAllowingRebalance()
}

// committed tells which offsets the coordinator has taken.
func committed(_ *kgo.Client, request *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, err error) {
	if err != nil {
		log.Printf("cannot commit: %v", err)
		return
	}
	asked := map[int32]int64{}
	for _, topic := range request.Topics {
		for _, partition := range topic.Partitions {
			asked[partition.Partition] = partition.Offset
		}
	}
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				log.Printf("partition %d: cannot commit: %v", partition.Partition, err)
				continue
			}
			say(line{"event": "committed", "at": now(), "partition": partition.Partition, "offset": asked[partition.Partition]})
		}
	}
}

func number(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return number
}

func main() {
	a := os.Args[1:]
	switch a[0] {
	case "send":
		send(a[1], a[2], number(a[3]), uint64(number(a[4])), number(a[5]), a[6])
	case "send-too-large":
		sendTooLarge(a[1], a[2], number(a[3]), uint64(number(a[4])))
	case "each":
		each(a[1], strings.Split(a[2], ","), number(a[3]))
	case "update":
		update(a[1], a[2], number(a[3]), number(a[4]))
	case "read":
		read(a[1], a[2], number(a[3]), false)
	case "read-to-end":
		read(a[1], a[2], number(a[3]), true)
	case "group":
		group(a[1], a[2], a[3])
	}
}
