import assert from 'node:assert/strict'
import { Content, Kind } from '../../protocols/datagram/constants.ts'
import { type DatagramComponents, DatagramDriver } from '../../src/datagram/driver.ts'
import type { Link } from '../../src/links/types.ts'

describe('datagram fallback over the link', () => {
  it('rejects content that is only valid in a datagram', () => {
    const driver = new DatagramDriver({ links: { register: () => {} } } as unknown as DatagramComponents)
    const link = { direction: 'inbound', state: {}, consumed: () => {} } as unknown as Link
    for (const kind of [Content.message, Content.challenge, Content.response]) {
      assert.throws(() => driver.frame(link, Kind.content, Uint8Array.of(kind, 7)), { code: 'ERR_PROTOCOL' })
    }
  })
})
