import assert from 'node:assert/strict'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import { SecuredLink } from '../../../src/security/channel/secured-link.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { until } from '../../kit/until.ts'
import { type Host, host, wire } from './fixtures.ts'

describe('a link between agents', () => {
  it('stays open if its valid certificates are evicted from the cache', async () => {
    const [planner, worker] = [await host(), await host()]
    const link = ({ keys, handshake }: Host, to?: string): SecuredLink => {
      const parts = { clock: systemClock, handshake, timeout: 5_000, keys: () => keys, clockSkew: 60_000 }
      const securitySpec =
        to === undefined ? undefined : { id: to, from: 'planner', to, protection: Protection.authenticated }
      return new SecuredLink(
        { ...parts, sourceOf: (peer, agent) => `${peer}/${agent}`, maxInflatedBytes: 0 },
        securitySpec
      )
    }
    const [near, far] = wire(planner, worker)
    const ends = [link(planner, 'worker'), link(worker)]
    const channels = [ends[0]!.secure(near), ends[1]!.secure(far)]
    let heard = ''
    channels[1]!.onBytes = (bytes) => {
      heard += Buffer.from(bytes).toString()
    }
    channels[0]!.write(Buffer.from('hello'))
    await until('hello is heard', () => heard === 'hello')
    for (const { keys } of [planner, worker]) keys.forget()
    assert.deepEqual(
      ends.map(({ state }) => state),
      ['good', 'good']
    )
    planner.keys.revoke(worker.keys.own('worker').certificate.id)
    assert.equal(ends[0]!.state, 'over')
  })
})
