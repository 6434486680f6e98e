import assert from 'node:assert/strict'
import fc from 'fast-check'
import { securitySpec } from '../../../src/security/channel/security-spec.ts'
import { until } from '../../kit/until.ts'
import { end, type Host, host, wire } from './fixtures.ts'

const MODES = { authenticated: 1, signed: 3, encrypted: 5, 'signed and encrypted': 7 }
const TEXTS = ['a first word', 'x'.repeat(70_000), 'the last']

describe('a secure channel', () => {
  let a: Host
  let b: Host

  before(async () => {
    a = await host()
    b = await host()
  })

  for (const [name, protection] of Object.entries(MODES)) {
    const guard = securitySpec(protection, 'planner', 'worker')

    it(`carries data both ways: ${name}`, async () => {
      const [near, far] = wire(a, b)
      const seen: Buffer[] = []
      near.tap = (bytes) => {
        seen.push(Buffer.from(bytes))
        return [bytes.subarray(0, 5), bytes.subarray(5)]
      }
      const [mine, yours] = [end(a, near, guard), end(b, far)]
      for (const word of TEXTS) mine.channel.write(Buffer.from(word))
      await until('the written text', () => yours.text.length === TEXTS.join('').length)
      assert.equal(yours.text, TEXTS.join(''))
      yours.channel.write(Buffer.from('an answer'))
      await until('the written text', () => mine.text === 'an answer')
      assert.equal(Buffer.concat(seen).includes('a first word'), protection < 4)
      assert.equal(yours.channel.session?.peer.agent, 'planner')
      assert.equal(mine.channel.session?.peer.agent, 'worker')
      await mine.channel.close()
      assert.ok(yours.closed && yours.error === undefined)
    })

    it(`closes on an altered record without delivering it: ${name}`, async () => {
      await fc.assert(
        fc.asyncProperty(fc.nat(), fc.integer({ min: 1, max: 255 }), fc.nat(3), async (place, change, victim) => {
          const [near, far] = wire(a, b)
          let written = 0
          near.tap = (bytes) => {
            if (written++ === victim) bytes[place % bytes.length]! ^= change
            return [bytes]
          }
          const [mine, yours] = [end(a, near, guard), end(b, far)]
          const words = ['one.', 'two.', 'three.']
          for (const word of words) mine.channel.write(Buffer.from(word))
          // An increased length stalls the read. The link table's deadline handles that case.
          await until('the written text', () => yours.closed || mine.closed || yours.channel.held > 0)
          assert.equal(yours.text, words.slice(0, Math.max(0, victim - 1)).join(''))
          near.abort(new Error('over'))
        }),
        { numRuns: 60 }
      )
    })
  }
})
