import assert from 'node:assert/strict'
import { ENTRY } from '../../protocols/datagram/constants.ts'
import { type DatagramComponents, DatagramDriver } from '../../src/datagram/driver.ts'
import type { Link } from '../../src/links/types.ts'
import type { Draft } from '../../src/messaging/outgoing/message-builder.ts'
import { systemRng as rng } from '../../src/system/random.ts'

describe('datagrams to a peer that closes its link', () => {
  it('are renegotiated at most once a second', async () => {
    let now = 0
    const links: Link[] = []
    const to = (peer: string): Link => {
      links.push({ peer, direction: 'outbound', send: () => {} } as unknown as Link)
      return links.at(-1)!
    }
    const socket = { local: { address: '192.0.2.1', port: 1 }, largest: 1_472, close: async () => {} }
    const driver = new DatagramDriver({
      rng,
      links: { register: () => {}, to },
      datagrams: { bind: async () => socket },
      clock: { monotonic: () => now, after: () => ({ cancel: () => {} }) },
      membership: { set: () => {}, member: () => ({ entries: new Map([[ENTRY, {}]]) }) }
    } as unknown as DatagramComponents)
    await driver.start()
    const message = { attributes: { qos: { latency: 'realtime' } } } as unknown as Draft
    for (; now < 3_000; now += 10) {
      assert.equal(driver.takes('peer', message), false)
      driver.closed(links.at(-1)!)
    }
    assert.equal(links.length, 3)
    await driver.stop()
  })
})
