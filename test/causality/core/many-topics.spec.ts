import assert from 'node:assert/strict'
import { decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { encodeStamp } from '../../../protocols/causality/block-encoder.ts'
import {
  DeliveryPath,
  DestinationKind,
  MAX_ENTRIES,
  MAX_RECIPIENTS,
  publicationKind
} from '../../../protocols/causality/constants.ts'
import { CausalOrder } from '../../../src/causality/core/order.ts'
import type { CausalEffect } from '../../../src/causality/core/types.ts'
import { eachSeed } from '../../membership/core/seeds.ts'
import { World } from './world.ts'

const KINDS = { links: DestinationKind.topic, streams: DestinationKind.reliable, 'both paths': DestinationKind.both }

/** A host whose clock stands still, so that no confirmation shrinks its history. */
class Host {
  readonly name: string
  readonly order: CausalOrder<string>
  readonly delivered: string[] = []
  readonly #sink = {
    push: (effect: CausalEffect<string>) => {
      if (effect.kind === 'deliver') this.delivered.push(effect.item)
    }
  }

  constructor(name: string, wants: (topic: string) => boolean = () => true) {
    this.name = name
    this.order = new CausalOrder({
      self: name,
      epoch: 1,
      wants: (_kind, topic) => wants(topic),
      alive: () => true,
      retained: () => true,
      unreceived: () => 1
    })
  }

  get entries(): number {
    return this.order.sending.history.entries.length
  }

  /** Returns a function that delivers the publication to a host. */
  publish(topic: string, linked: Host[], reliable: Host[] = []): (to: Host) => void {
    const { sending } = this.order
    assert.equal(sending.full, false)
    const kind = publicationKind(linked.length > 0 ? false : undefined, reliable.length > 0)
    const target = sending.destination(kind, topic)
    const block = encodeStamp(kind, sending.stampMany(target))
    assert.ok(decodeStamp(block).stamp.count <= MAX_ENTRIES)
    const destinationOf = ({ name }: Host) => sending.destination(DestinationKind.host, name)
    sending.published(target, linked.map(destinationOf), reliable.map(destinationOf), 0)
    return (to) => {
      for (const way of [DeliveryPath.link, DeliveryPath.reliable]) {
        if (!(way === DeliveryPath.link ? linked : reliable).includes(to)) continue
        const source = { kind, way, topic, producer: this.name }
        to.#admitted(to.order.arrivePublication(decodeStamp(block).stamp, source, topic, 1, 0, to.#sink), topic)
      }
    }
  }

  send(to: Host, item: string): void {
    const { sending } = this.order
    const target = sending.destination(DestinationKind.host, to.name)
    const { stamp } = decodeStamp(encodeStamp(DestinationKind.host, sending.stamp(target)))
    sending.sent(target, 0)
    to.#admitted(to.order.arrive(stamp, this.name, item, 1, 0, to.#sink), item)
  }

  #admitted(isDeliverable: boolean, item: string): void {
    if (isDeliverable) this.delivered.push(item)
    this.order.release(0, this.#sink)
  }
}

function hosts(count: number): Host[] {
  return Array.from({ length: count }, (_, i) => new Host(`h${i}`))
}

describe('core/causality: many topics', () => {
  for (const [name, kind] of Object.entries(KINDS)) {
    const paths = kind === DestinationKind.both ? 2 : 1
    const publish = (from: Host, topic: string, to: Host[]) =>
      from.publish(topic, kind === DestinationKind.reliable ? [] : to, kind === DestinationKind.topic ? [] : to)

    it(`take one entry for each path, and one for the latest topic (${name})`, () => {
      const [a, b] = [new Host('a'), new Host('b')]
      for (let user = 0; user < 30_000; user++) publish(a, `user.${user}`, [b])(b)
      assert.equal(b.delivered.length, 30_000 * paths)
      assert.deepEqual([a.entries, b.entries], [paths + 1, paths + 1])
    })

    it(`take no more entries than they have subscribers (${name})`, () => {
      const [a, all] = [new Host('a'), hosts(8)]
      for (let i = 0; i < 1_000; i++) {
        const some = all.filter((_, bit) => (((i * 37) % 255) + 1) & (1 << bit))
        some.forEach(publish(a, `t${i}`, some))
        for (const host of [a, ...all]) assert.ok(host.entries <= paths * all.length + 1)
      }
      for (const host of all) assert.equal(host.order.arrivals.waiting, 0)
    })

    it(`do not pile up behind a subscriber that replies, forwards and republishes (${name})`, () => {
      const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((name) => new Host(name, () => false)) as [Host, Host, Host, Host]
      for (let i = 0; i < 1_000; i++) {
        publish(a, `in.${i}`, [b])(b)
        b.send(a, 'reply')
        b.send(c, 'forward')
        publish(b, i % 2 === 0 ? `in.${i}` : `out.${i}`, [d])(d)
      }
      assert.deepEqual([c.delivered.length, d.delivered.length], [1_000, 1_000 * paths])
      for (const host of [a, b, c, d]) assert.ok(host.entries <= 2 * (paths + 1) + 2, `${host.name}: ${host.entries}`)
    })

    it(`keep their order at a host that has unsubscribed from the later topic (${name})`, () => {
      const [a, b, c] = [new Host('a'), new Host('b', () => false), new Host('c', (topic) => topic === 'first')]
      const first = publish(a, 'first', [c])
      const second = publish(a, 'second', [c])
      publish(a, 'third', [b])(b)
      b.send(c, 'effect')
      assert.deepEqual(c.delivered, [])
      first(c)
      second(c)
      assert.equal(c.delivered.indexOf('effect'), 2 * paths)
    })
  }

  it('keep the order of a publication whose topic has since lost that recipient', () => {
    const [a, b, c] = [new Host('a'), new Host('b'), new Host('c', (topic) => topic === 'news')]
    const first = a.publish('news', [b, c])
    first(b)
    a.publish('news', [b])(b)
    a.publish('other', [b])(b)
    b.send(c, 'effect')
    first(c)
    assert.deepEqual(c.delivered, ['news', 'effect'])
  })

  it('keep the dependency that a publication has replaced, for a subscriber that it omits', () => {
    const [a, b, c, d] = hosts(4) as [Host, Host, Host, Host]
    const cause = a.publish('secret', [b, c])
    cause(b)
    b.publish('secret', [d])
    b.publish('effect', [c])(c)
    assert.deepEqual(c.delivered, [])
    cause(c)
    assert.deepEqual(c.delivered, ['secret', 'effect'])
  })

  it('need a confirmation from each of two hosts with the same tag', () => {
    const [a, b, twin, c] = [new Host('a'), new Host('1-same'), new Host('2-same'), new Host('c')]
    for (const to of [b, twin, c]) a.publish(`to.${to.name}`, [to])
    const confirm = ({ name }: Host) =>
      a.order.handle({ kind: 'passed', peer: name, statement: { producer: 'a', epoch: 1, number: 3 } }, 0, [])
    for (const host of [twin, c]) confirm(host)
    assert.equal(a.entries, 1)
    confirm(b)
    assert.equal(a.entries, 0)
  })

  it('split a long list of recipients, and block before the lists overfill a stamp', () => {
    const [a, all] = [new Host('a'), hosts(2 * MAX_RECIPIENTS + 1)]
    const last = all.at(-1)!
    const first = a.publish('first', [], all)
    a.publish('second', [], all)(last)
    assert.deepEqual([a.entries, last.delivered], [4, []])
    first(last)
    assert.deepEqual(last.delivered, ['first', 'second'])
    for (let i = 0; !a.order.sending.full; i++) a.send(all[i]!, 'direct')
    assert.equal(a.entries, MAX_ENTRIES - 1)
  })

  eachSeed('keep their order while streams break, and never block a publisher', (_seed, random) => {
    const world = new World({ hosts: 4, topics: 300, delay: [1, 100], random })
    const any = <T>(items: readonly T[]) => items[Math.floor(random() * items.length)]!
    const publishers = world.hosts.slice(0, 3)
    for (let i = 0; i < 600; i++) {
      const [from, to] = [any(world.hosts), any(world.hosts)]
      if (random() < 0.7) world.publish(any(publishers), `t${Math.floor(random() * 300)}`, any(Object.values(KINDS)))
      else if (from === to) continue
      else if (random() < 0.05) world.sever(from, to)
      else if (random() < 0.5) world.atMostOnce(from, to, 'a')
      else world.atLeastOnce(from, to, 'b', [])
      world.run(random() * 3)
    }
    world.run(30_000)
    assert.equal(world.open, 0, 'something waits')
    assert.deepEqual([world.stats.gaps, world.stats.blocked], [0, 0])
    assert.ok(world.stats.waited > 0)
  })
})
