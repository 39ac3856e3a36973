package main

import (
	"crypto/x509"
	"math/big"
	"slices"
)

// A node is a DER element. Its contents are data, followed by the children.
type node struct {
	tag      byte
	data     string
	children []*node
	defect   int // of the tag or the length
}

const (
	paddedLength = iota + 1
	indefiniteLength
	excessiveLength
	paddedTag
)

func text(tag byte, data string) *node { return &node{tag: tag, data: data} }

// nest leaves out children that are nil.
func nest(tag byte, children ...*node) *node {
	return &node{tag: tag, children: slices.DeleteFunc(children, func(n *node) bool { return n == nil })}
}
func seq(children ...*node) *node { return nest(0x30, children...) }
func null() *node                 { return text(5, "") }
func bits(data []byte) *node      { return text(3, "\x00"+string(data)) }
func oid(dotted string) *node {
	return text(6, string(must(must(x509.ParseOID(dotted)).MarshalBinary())))
}
func number(n int) *node       { return integer(big.NewInt(int64(n))) }
func integer(n *big.Int) *node { return text(2, string(n.FillBytes(make([]byte, n.BitLen()/8+1)))) }

func (n *node) encode() []byte {
	body := []byte(n.data)
	for _, child := range n.children {
		body = append(body, child.encode()...)
	}
	out, size := []byte{n.tag}, len(body)
	switch n.defect {
	case paddedTag:
		out = []byte{n.tag | 31, n.tag & 31}
	case excessiveLength:
		size++
	case indefiniteLength:
		return slices.Concat(out, []byte{0x80}, body, []byte{0, 0})
	}
	switch padded := n.defect == paddedLength; {
	case size < 128 && !padded:
		out = append(out, byte(size))
	case size < 128 || size < 256 && !padded:
		out = append(out, 0x81, byte(size))
	case !padded:
		out = append(out, 0x82, byte(size>>8), byte(size))
	default:
		out = append(out, 0x83, 0, byte(size>>8), byte(size))
	}
	return append(out, body...)
}

func (n *node) clone() *node {
	c := &node{tag: n.tag, data: n.data, defect: n.defect}
	for _, child := range n.children {
		c.children = append(c.children, child.clone())
	}
	return c
}

func (n *node) descendants() []*node {
	all := []*node{n}
	for _, child := range n.children {
		all = append(all, child.descendants()...)
	}
	return all
}

// mutate changes one element of the tree.
func (tree *node) mutate() {
	excuse("mutated DER")
	n := pick(tree.descendants()...)
	switch choice := random.IntN(10); {
	case choice == 0:
		n.defect = pick(paddedLength, indefiniteLength, excessiveLength, paddedTag)
	case choice == 1:
		n.tag = pick(n.tag^0x20, n.tag+1, n.tag-1, byte(random.IntN(32)), byte(random.IntN(256)))
	case choice == 2: // BER's constructed form of a string
		*n = *nest(n.tag|0x20, &node{tag: pick(n.tag, 4), data: n.data, children: n.children})
	case choice == 3:
		n.data, n.children = "", nil
	case len(n.children) > 0:
		i := random.IntN(len(n.children))
		child, other := n.children[i], pick(null(), pick(tree.descendants()...).clone())
		n.children = slices.Replace(n.children, i, i+1, pick([][]*node{{}, {other}, {child, other}, {other, child}, {child, child.clone()}}...)...)
	default:
		i := pick(0, len(n.data), random.IntN(len(n.data)+1), random.IntN(len(n.data)+1))
		inserted := pick("", "\x00", "\x80", "\xff", ".", string(pick([]byte("0169:/?#@%[]*- ")...)), string(noise(1)), string(noise(1)))
		n.data = n.data[:i] + inserted + n.data[min(i+random.IntN(2), len(n.data)):]
	}
}
