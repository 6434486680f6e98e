import assert from 'node:assert/strict'
import type { MeshError } from '../../../protocols/errors.ts'
import { CipherState } from '../../../src/security/channel/cipher-state.ts'
import { securitySpec } from '../../../src/security/channel/security-spec.ts'
import { until } from '../../kit/until.ts'
import { end, type Host, host, WireEnd, wire } from './fixtures.ts'

const codeOf = (error: Error | undefined): string | undefined => (error as MeshError | undefined)?.code

for (const [name, protection] of Object.entries({ authenticated: 1, signed: 3, encrypted: 5 })) {
  const guard = securitySpec(protection, 'planner', 'worker')

  describe(`recorded secure channel traffic (${name})`, () => {
    let a: Host
    let b: Host
    /** The bytes sent from a to b. */
    const recorded: Uint8Array[] = []

    before(async () => {
      a = await host()
      b = await host()
      const [near, far] = wire(a, b)
      near.tap = (bytes) => {
        recorded.push(Uint8Array.from(bytes))
        return [bytes]
      }
      const [mine, yours] = [end(a, near, guard), end(b, far)]
      mine.channel.write(Buffer.from('pay 5'))
      await until('the word', () => yours.text === 'pay 5')
    })

    /** Replays the bytes without knowing any key. */
    async function replay(to: Host, as: Host) {
      const mouth = new WireEnd(to.keys.peer, 'outbound')
      const ear = new WireEnd(as.keys.peer, 'inbound')
      mouth.far = ear
      ear.far = mouth
      const heard = end(to, ear)
      for (const bytes of recorded) mouth.write(bytes)
      await until('the end of the channel', () => heard.closed)
      assert.equal(heard.text, '')
      return codeOf(heard.error)
    }

    it('is rejected when replayed', async () => {
      assert.equal(await replay(b, a), 'ERR_UNTRUSTED')
    })

    it('is rejected when sent to or from another host', async () => {
      assert.equal(await replay(await host(), a), 'ERR_UNTRUSTED')
      assert.equal(await replay(b, await host()), 'ERR_UNTRUSTED')
    })

    it('is rejected when reflected to its sender', async () => {
      assert.equal(await replay(a, a), 'ERR_UNTRUSTED')
      const [near] = wire(a, b)
      // Reflect each of a's frames as if b had sent it.
      near.tap = (bytes) => {
        near.receive(bytes)
        return []
      }
      const mine = end(a, near, guard)
      mine.channel.write(Buffer.from('pay 5'))
      await until('the end of the channel', () => mine.closed)
      assert.equal(mine.text, '')
    })
  })
}

describe('the handshake of a secure channel', () => {
  it('refuses an unknown agent without creating a key', async () => {
    const [a, b] = [await host(), await host(['worker'])]
    const [near, far] = wire(a, b)
    const [mine, yours] = [end(a, near, securitySpec(1, 'planner', 'nobody')), end(b, far)]
    mine.channel.write(Buffer.from('x'))
    await until('the end of both', () => mine.closed && yours.closed)
    assert.equal(codeOf(yours.error), 'ERR_NO_RESPONDERS')
    assert.match(mine.error!.message, /no agent named nobody/)
  })

  it('closes on an oversized handshake', async () => {
    const [a, b] = [await host(), await host()]
    const [near, far] = wire(a, b)
    const yours = end(b, far)
    near.write(Buffer.concat([Buffer.from([0xff, 0xff, 0x01, 0x10]), Buffer.alloc(9_000)]))
    await until('the end', () => yours.closed)
    assert.equal(codeOf(yours.error), 'ERR_LIMIT')
  })

  it('rekeys both ends in step', async () => {
    const [a, b] = [await host(), await host()]
    const [near, far] = wire(a, b)
    const [mine, yours] = [end(a, near, securitySpec(5, 'planner', 'worker')), end(b, far)]
    await until('both to have met', () => mine.channel.session !== undefined && yours.channel.session !== undefined)
    const writer = new CipherState(mine.channel.session!, true, 3)
    const reader = new CipherState(yours.channel.session!, true, 3)
    const unchanged = new CipherState(yours.channel.session!, true)
    for (let i = 0; i < 10; i++) {
      const sealed = Buffer.concat(writer.seal([Buffer.from(`record ${i}`)]))
      assert.equal(Buffer.from(reader.open(sealed)).toString(), `record ${i}`)
      if (i < 3) unchanged.open(sealed)
      else assert.throws(() => unchanged.open(sealed), { code: 'ERR_UNTRUSTED' })
    }
  })
})
