package main

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
)

// kafkaGo only reads. The library has no transactions, so the other commands are franz-go's.
type kafkaGo struct{ franz }

type kafkaGoMember struct {
	reader *kafka.Reader
	next   map[int]int64
}

func (k *kafkaGo) join(group, topic string) (member, error) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: k.bootstrap, GroupID: group, Topic: topic,
		IsolationLevel: kafka.ReadCommitted, MaxWait: 500 * time.Millisecond,
		HeartbeatInterval: heartbeat, JoinGroupBackoff: heartbeat})
	return &kafkaGoMember{reader: reader, next: map[int]int64{}}, nil
}

func (m *kafkaGoMember) poll() ([]string, error) {
	values := []string{}
	polling, cancel := context.WithTimeout(context.Background(), pollFor)
	defer cancel()
	for {
		message, err := m.reader.FetchMessage(polling)
		if errors.Is(err, context.DeadlineExceeded) {
			return values, nil
		} else if err != nil {
			return nil, err
		}
		m.next[message.Partition] = message.Offset + 1
		if len(message.Value) > 0 && message.Value[0] != 0 { // it also returns transaction markers
			values = append(values, string(message.Value))
		}
	}
}

// assignment: the reader does not tell, so these are the partitions that it has read from.
func (m *kafkaGoMember) assignment() []int32 {
	own := []int32{}
	for partition := range m.next {
		own = append(own, int32(partition))
	}
	return own
}

// commit leaves the group and then uses Client.OffsetCommit, which sends the leader epoch 0.
func (m *kafkaGoMember) commit() error {
	settings, offsets := m.reader.Config(), []kafka.OffsetCommit{}
	for partition, offset := range m.next {
		offsets = append(offsets, kafka.OffsetCommit{Partition: partition, Offset: offset})
	}
	if err := m.close(); err != nil {
		return err
	}
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	client := kafka.Client{Addr: kafka.TCP(settings.Brokers...), Timeout: patience, Transport: transport}
	answer, err := client.OffsetCommit(context.Background(), &kafka.OffsetCommitRequest{
		GroupID: settings.GroupID, GenerationID: -1,
		Topics: map[string][]kafka.OffsetCommit{settings.Topic: offsets}})
	if err != nil {
		return err
	}
	for _, one := range answer.Topics[settings.Topic] {
		err = errors.Join(err, one.Error)
	}
	return err
}

func (m *kafkaGoMember) close() error { return m.reader.Close() }
