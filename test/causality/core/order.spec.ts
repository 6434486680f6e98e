import assert from 'node:assert/strict'
import { BlockDecoder, decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { BlockEncoder, encodeStamp } from '../../../protocols/causality/block-encoder.ts'
import { DeliveryPath, DestinationKind, MAX_ENTRIES, publicationKind } from '../../../protocols/causality/constants.ts'
import type { OutgoingStamp } from '../../../protocols/causality/messages.ts'
import { Cursor } from '../../../protocols/envelope/bytes/varint.ts'
import { type CausalHost, CausalOrder } from '../../../src/causality/core/order.ts'
import type { CausalEffect } from '../../../src/causality/core/types.ts'

const LIMITS = { gapTimeout: 5_000, waiting: 10, waitingBytes: 1_000 }

class Host {
  readonly order: CausalOrder<string>
  readonly effects: CausalEffect<string>[] = []
  readonly delivered: string[] = []
  now = 0

  constructor(self: string, parts: Partial<CausalHost> = {}) {
    const nothing = { retained: () => false, unreceived: () => Number.POSITIVE_INFINITY }
    this.order = new CausalOrder<string>(
      { self, epoch: 1, wants: () => true, alive: () => true, ...nothing, ...parts },
      LIMITS
    )
  }

  readonly #sink = {
    push: (effect: CausalEffect<string>) => {
      this.effects.push(effect)
      if (effect.kind === 'deliver') this.delivered.push(effect.item)
    }
  }

  send(peer: string): Uint8Array {
    const target = this.order.sending.destination(DestinationKind.host, peer)
    const bytes = written(this.order.sending.stamp(target))
    this.order.sending.sent(target, this.now)
    return bytes
  }

  /** `reliable` lists the hosts with at-least-once subscriptions. */
  publish(topic: string, peers: string[], reliable: string[] = []): Uint8Array {
    const { sending } = this.order
    const kind = publicationKind(peers.length > 0 ? false : undefined, reliable.length > 0)
    const stamp = encodeStamp(kind, sending.stampMany())
    const host = (peer: string) => sending.destination(DestinationKind.host, peer)
    sending.published(sending.destination(kind, topic), peers.map(host), reliable.map(host), this.now)
    return stamp
  }

  get(from: string, stamp: Uint8Array, item: string): void {
    if (this.order.arrive(decodeStamp(stamp).stamp, from, item, 10, this.now, this.#sink)) this.delivered.push(item)
    this.order.release(this.now, this.#sink)
  }

  getPublication(
    producer: string,
    topic: string,
    bytes: Uint8Array,
    item: string,
    way: DeliveryPath = DeliveryPath.link
  ): void {
    const { kind, stamp } = decodeStamp(bytes)
    const publication = { kind, way, topic, producer }
    if (this.order.arrivePublication(stamp, publication, item, 10, this.now, this.#sink)) this.delivered.push(item)
    this.order.release(this.now, this.#sink)
  }

  handle(input: Parameters<CausalOrder<string>['handle']>[0]): void {
    this.order.handle(input, this.now, this.#sink)
  }

  /** Advances time in ticks. */
  pass(ms: number): void {
    for (const end = this.now + ms; this.now < end; this.now += 10) this.handle({ kind: 'tick' })
  }

  effectsOf<K extends CausalEffect<string>['kind']>(kind: K): Extract<CausalEffect<string>, { kind: K }>[] {
    return this.effects.filter((effect) => effect.kind === kind) as Extract<CausalEffect<string>, { kind: K }>[]
  }
}

/** Self-contained, so it can arrive on any stream. */
function written(stamp: OutgoingStamp): Uint8Array {
  return encodeStamp(DestinationKind.host, { ...stamp })
}

describe('causal order', () => {
  it('delivers a two-host stream immediately, with one-byte stamps and one history entry', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    const { sending } = a.order
    const target = sending.destination(DestinationKind.host, 'b')
    const [encoder, decoder, out] = [new BlockEncoder(), new BlockDecoder(), Buffer.alloc(100)]
    for (let i = 1; i <= 100; i++) {
      const stamp = sending.stamp(target)
      encoder.measure(stamp)
      const end = encoder.write(out, 0, stamp)
      sending.sent(target, 0)
      if (i > 1) assert.equal(end, 1)
      decoder.read(new Cursor().open(out))
      assert.equal(b.order.arrive(decoder, 'a', `${i}`, 1, 0, { push: () => assert.fail() }), true)
    }
    assert.equal(sending.history.entries.length, 1)
    assert.equal(b.order.sending.history.entries.length, 0)
  })

  it('waits only for predecessors addressed to this host', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c')]
    const toC = a.send('c')
    const elsewhere = a.send('d')
    b.get('a', a.send('b'), 'm')
    assert.ok(elsewhere.length > 0)
    c.get('b', b.send('c'), 'after')
    assert.deepEqual([c.delivered, c.order.arrivals.waiting], [[], 1])
    c.get('a', toC, 'before')
    assert.deepEqual(c.delivered, ['before', 'after'])
    assert.deepEqual(c.effectsOf('deliver')[0]!.waited, { a: 1 })
  })

  it('reports a gap and resumes sending when hosts do not confirm', () => {
    const a = new Host('a')
    const silent = Array.from({ length: MAX_ENTRIES + 1 }, (_, i) => `silent-${i}`)
    for (const peer of silent) a.send(peer)
    a.pass(LIMITS.gapTimeout - 20)
    assert.equal(a.order.sending.full, true)
    assert.deepEqual(a.effectsOf('gap'), [])
    a.pass(40)
    assert.equal(a.order.sending.full, false)
    assert.deepEqual(
      a.effectsOf('gap').map(({ producer, reason }) => `${producer} ${reason}`),
      silent.map(() => 'a full')
    )
    for (const peer of silent) a.send(peer)
    assert.equal(a.order.sending.history.entries.length, 0)
    a.pass(60_000)
    a.send(silent[0]!)
    assert.equal(a.order.sending.history.entries.length, 1)
  })

  it('merges a repeated stamp before the next stamp replaces it and before sending', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    const [encoder, decoder, out] = [new BlockEncoder(), new BlockDecoder(), Buffer.alloc(1_000)]
    const toB = a.order.sending.destination(DestinationKind.host, 'b')
    const onStream = () => {
      const stamp = a.order.sending.stamp(toB)
      encoder.measure(stamp)
      const end = encoder.write(out, 0, stamp)
      a.order.sending.sent(toB, 0)
      decoder.read(new Cursor().open(out.subarray(0, end)))
      assert.equal(b.order.arrive(decoder, 'a', 'm', 1, 0, { push: () => assert.fail() }), true)
      return end
    }
    const held = () => {
      const { dependencies } = b.order.sending.stamp(b.order.sending.destination(DestinationKind.host, 'x'))
      return Object.fromEntries(dependencies.map(({ destination, number }) => [destination, number]))
    }
    for (let i = 0; i < 5; i++) for (const peer of ['c', 'd', 'b']) peer === 'b' ? onStream() : a.send(peer)
    assert.deepEqual(held(), { c: 13, d: 14 })
    for (const peer of ['c', 'd']) a.send(peer)
    assert.equal(onStream(), 3)
    a.send('c')
    onStream()
    assert.deepEqual(held(), { c: 19, d: 17 })
  })

  it('waits for a publication only at its subscribers', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c')]
    const deaf = new Host('d', { wants: () => false })
    const news = a.publish('news', ['b', 'c'])
    b.getPublication('a', 'news', news, 'news')
    c.get('b', b.send('c'), 'after')
    assert.deepEqual(c.delivered, [])
    c.getPublication('a', 'news', news, 'news')
    assert.deepEqual(c.delivered, ['news', 'after'])
    deaf.get('b', b.send('d'), 'after')
    assert.deepEqual(deaf.delivered, ['after'])
  })

  it('waits for a publication that the sender received over another path', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    const wanting = (...kinds: DestinationKind[]) => new Host('c', { wants: (kind) => kinds.includes(kind) })
    const news = a.publish('news', ['b', 'c'], ['c'])
    b.getPublication('a', 'news', news, 'news')
    const after = b.send('c')
    const [once, atLeast, both] = [
      wanting(DestinationKind.topic, DestinationKind.both),
      wanting(DestinationKind.reliable),
      wanting(DestinationKind.topic, DestinationKind.both, DestinationKind.reliable)
    ]
    for (const c of [once, atLeast, both]) c.get('b', after, 'after')
    once.getPublication('a', 'news', news, 'linked')
    assert.deepEqual(once.delivered, ['linked', 'after'])
    atLeast.getPublication('a', 'news', news, 'assured', DeliveryPath.reliable)
    assert.deepEqual(atLeast.delivered, ['assured', 'after'])
    both.getPublication('a', 'news', news, 'assured', DeliveryPath.reliable)
    assert.deepEqual(both.delivered, ['assured'])
    both.getPublication('a', 'news', news, 'linked')
    assert.deepEqual(both.delivered, ['assured', 'linked', 'after'])
  })

  it('keeps the dependency on a dual-path publication until both copies have arrived', () => {
    const [a, b, d] = [new Host('a'), new Host('b'), new Host('d')]
    const news = a.publish('news', ['b'], ['b'])
    b.getPublication('a', 'news', news, 'news')
    b.publish('news', ['d'], ['d'])
    d.get('b', b.send('d'), 'to d')
    const told = b.order.sending.history.entries.map(({ producer }) => producer)
    assert.deepEqual(told.sort(), ['a', 'b', 'b'])
    b.getPublication('a', 'news', news, 'news', DeliveryPath.reliable)
    b.publish('news', ['d'], ['d'])
    assert.ok(!b.order.sending.history.entries.some(({ producer }) => producer === 'a'))
  })

  it('asks the producer to fill a gap after a link loss', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    a.send('b')
    a.handle({ kind: 'severed', peer: 'b' })
    b.get('a', a.send('b'), 'second')
    b.pass(100)
    const { missing } = b.effectsOf('missing')[0]!
    assert.deepEqual(missing, { epoch: 1, way: DeliveryPath.link, passed: 0, number: 1 })
    a.handle({ kind: 'missing', peer: 'b', missing })
    b.handle({ kind: 'fill', peer: 'a', fill: a.effectsOf('fill')[0]!.fill })
    assert.deepEqual(b.delivered, ['second'])
    assert.equal(b.effectsOf('gap').length, 0)
  })

  it('fills the gap for a host that subscribed after the publication', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c')]
    b.getPublication('a', 'news', a.publish('news', ['b']), 'news')
    c.get('b', b.send('c'), 'after')
    assert.deepEqual(c.delivered, [])
    c.pass(100)
    a.handle({ kind: 'missing', peer: 'c', missing: c.effectsOf('missing')[0]!.missing })
    c.handle({ kind: 'fill', peer: 'a', fill: a.effectsOf('fill')[0]!.fill })
    assert.deepEqual(c.delivered, ['after'])
  })

  it('fills a gap for a subscriber that has received but not consumed all publications', () => {
    const [b, c] = [new Host('b'), new Host('c')]
    let unreceived = 1
    const a = new Host('a', { retained: () => true, unreceived: () => unreceived })
    b.getPublication('a', 'news', a.publish('news', [], ['b']), 'news', DeliveryPath.reliable)
    a.publish('sport', [], ['c'])
    c.getPublication('b', 'sport', b.publish('sport', [], ['c']), 'after', DeliveryPath.reliable)
    c.pass(100)
    const { missing } = c.effectsOf('missing')[0]!
    a.handle({ kind: 'missing', peer: 'c', missing })
    assert.deepEqual([a.effectsOf('fill').length, a.effectsOf('coming').length], [0, 1])
    unreceived = 2
    a.handle({ kind: 'missing', peer: 'c', missing })
    c.handle({ kind: 'fill', peer: 'a', fill: a.effectsOf('fill')[0]!.fill })
    assert.deepEqual(c.delivered, ['after'])
  })

  it('keeps send order when the sender considered the receiver gone', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c')]
    const awaited = b.publish('news', ['a', 'c'])
    a.getPublication('b', 'news', awaited, 'awaited')
    const waiting = [a.publish('sport', [], ['c']), a.publish('sport', [], ['c'])]
    for (const peer of ['b', 'c']) a.handle({ kind: 'gone', peer })
    const free = [a.publish('sport', [], ['c']), a.publish('sport', [], ['c'])]
    assert.equal(decodeStamp(free[0]!).stamp.count, 0)
    for (const [i, stamp] of [...waiting, free[0]!].entries()) {
      c.getPublication('a', 'sport', stamp, `${i + 1}`, DeliveryPath.reliable)
    }
    assert.deepEqual(c.delivered, [])
    c.getPublication('b', 'news', awaited, 'awaited')
    c.getPublication('a', 'sport', free[1]!, '4', DeliveryPath.reliable)
    assert.deepEqual([c.delivered, c.effectsOf('late')], [['awaited', '1', '2', '3', '4'], []])
  })

  it('lets no message overtake an earlier held one from the same host', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c')]
    const awaited = b.publish('news', ['a', 'c'])
    a.getPublication('b', 'news', awaited, 'awaited')
    const waiting = a.publish('sport', [], ['c'])
    for (const peer of ['b', 'c']) a.handle({ kind: 'gone', peer })
    const free = a.publish('sport', [], ['c'])
    const last = a.publish('sport', [], ['c'])
    for (const stamp of [waiting, last, free]) c.getPublication('a', 'sport', stamp, 'held', DeliveryPath.reliable)
    assert.deepEqual([c.delivered, c.order.arrivals.waiting], [[], 3])
  })

  it('delivers the held messages of a departed host in order, before their dependants', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c')]
    const awaited = b.publish('news', ['a', 'c'])
    a.getPublication('b', 'news', awaited, 'awaited')
    const first = a.publish('sport', ['c'])
    const second = a.publish('sport', ['c'])
    c.getPublication('a', 'sport', second, '2')
    c.getPublication('a', 'sport', first, '1')
    c.handle({ kind: 'gone', peer: 'a' })
    assert.deepEqual(c.delivered, [])
    c.getPublication('b', 'news', awaited, 'awaited')
    assert.deepEqual(c.delivered, ['awaited', '1', '2'])
  })

  it('a fill inherits the dependencies of the lost message', () => {
    const [a, b, c, d] = [new Host('a'), new Host('b'), new Host('c'), new Host('d')]
    const first = a.send('d')
    b.get('a', a.send('b'), 'm')
    b.send('d') // Replaces the first message in the history, and is lost.
    b.handle({ kind: 'severed', peer: 'd' })
    c.get('b', b.send('c'), 'm')
    d.get('c', c.send('d'), 'last')
    d.pass(100)
    b.handle({ kind: 'missing', peer: 'd', missing: d.effectsOf('missing').find(({ peer }) => peer === 'b')!.missing })
    for (const { fill } of b.effectsOf('fill')) d.handle({ kind: 'fill', peer: 'b', fill })
    assert.deepEqual(d.delivered, [])
    d.get('a', first, 'first')
    assert.deepEqual(d.delivered, ['first', 'last'])
  })

  it('skips and reports a gap after the timeout', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    a.send('b')
    b.get('a', a.send('b'), 'second')
    b.pass(4_990)
    assert.deepEqual(b.delivered, [])
    b.pass(20)
    assert.deepEqual(b.delivered, ['second'])
    assert.deepEqual(b.effectsOf('gap'), [{ kind: 'gap', producer: 'a', number: 1, reason: 'timeout' }])
  })

  it('extends the timeout, up to a limit, while the producer reports the message as coming', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    a.send('b')
    b.get('a', a.send('b'), 'second')
    for (let second = 0; second < 29; second++) {
      b.pass(1_000)
      b.handle({ kind: 'coming', peer: 'a', epoch: 1, way: DeliveryPath.link })
    }
    assert.deepEqual(b.delivered, [])
    b.pass(5_000)
    assert.deepEqual(b.delivered, ['second'])
  })

  it('skips the oldest gap when the buffer is full', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    a.send('b')
    for (let i = 0; i <= LIMITS.waiting; i++) b.get('a', a.send('b'), `${i}`)
    assert.equal(b.delivered.length, LIMITS.waiting + 1)
    assert.equal(b.effectsOf('gap')[0]!.reason, 'full')
    assert.equal(b.effectsOf('wait').at(-1)!.crowded, true)
  })

  it('does not wait for departed hosts or old epochs', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    a.send('b')
    b.get('a', a.send('b'), 'second')
    b.handle({ kind: 'gone', peer: 'a' })
    assert.deepEqual(b.delivered, ['second'])
    const [old, later, c] = [new Host('a'), new Host('a', { epoch: 2 }), new Host('c')]
    old.send('c')
    c.get('a', old.send('c'), 'of the former')
    c.get('a', later.send('c'), 'of the later')
    assert.deepEqual(c.delivered.sort(), ['of the former', 'of the later'])
  })

  it('blocks above 64 entries, requests confirmations immediately and then resumes', () => {
    const a = new Host('a')
    for (let i = 0; i <= MAX_ENTRIES; i++) a.send(`h${i}`)
    assert.equal(a.order.sending.full, true)
    a.handle({ kind: 'tick' })
    assert.equal(a.effectsOf('ask').length, MAX_ENTRIES + 1)
    const { peer, statement } = a.effectsOf('ask')[0]!
    a.handle({ kind: 'passed', peer, statement })
    assert.equal(a.order.sending.full, false)
  })

  it('confirms a message once delivered, and a publication once its subscribers confirm', () => {
    const [a, b] = [new Host('a'), new Host('b')]
    const [first, second] = [a.send('b'), a.send('b')]
    b.get('a', second, 'second')
    b.handle({ kind: 'ask', peer: 'x', statement: { producer: 'a', epoch: 1, number: 2 } })
    assert.deepEqual(b.effectsOf('passed'), [])
    b.get('a', first, 'first')
    assert.deepEqual(b.effectsOf('passed')[0]!.statement, { producer: 'a', epoch: 1, number: 2 })
    a.publish('news', ['b'])
    a.handle({ kind: 'ask', peer: 'x', statement: { producer: 'a', epoch: 1, number: 3 } })
    assert.deepEqual(a.effectsOf('passed'), [])
    a.handle({ kind: 'passed', peer: 'b', statement: { producer: 'a', epoch: 1, number: 3 } })
    assert.equal(a.effectsOf('passed').length, 1)
    assert.equal(a.order.sending.history.entries.length, 0)
  })
})
