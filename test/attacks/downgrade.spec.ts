import assert from 'node:assert/strict'
import { MeshError } from '../../protocols/errors.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'
import { tapSecure } from '../kit/wiretap.ts'

describe('attack: protection downgrade', () => {
  it('sends nothing on a channel whose offer was altered [slow]', async () => {
    await using victim = await openInternals()
    await using sender = await openInternals({ bootstrap: victim.node.multiaddrs })
    const got: unknown[] = []
    await victim.node.agent('bank', { receive: ({ data }) => void got.push(data) })
    const planner = await sender.node.agent('planner')
    let changed = 0
    tapSecure(sender.services.host, (bytes) => {
      const at = Buffer.from(bytes).indexOf('bank')
      // The protection flags follow the name. Change encrypted to authenticated.
      if (at > 0 && bytes[at + 4] === 5) {
        bytes[at + 4] = 1
        changed++
      }
      return [bytes]
    })
    await withHonestTraffic(sender.node, victim.node, async () => {
      const options = { encrypt: true, maxRetries: 1, retryStrategy: 'fixed' } as const
      await assert.rejects(planner.send('bank', 'secret', options), { code: 'ERR_MAX_RETRIES' })
    })
    assert.ok(changed > 0)
    assert.deepEqual(got, [])
  })

  it('sends nothing unprotected when the peer claims to lack secure channels', async () => {
    await using victim = await openInternals()
    await using sender = await openInternals({ bootstrap: victim.node.multiaddrs })
    const events = record(victim.node.events())
    const got: unknown[] = []
    await victim.node.agent('bank', { receive: ({ data }) => void got.push(data) })
    const planner = await sender.node.agent('planner')
    const { host } = sender.services
    const open = host.open.bind(host)
    // The message would wait a minute for a worker that it can reach, so it is cancelled after several attempts.
    const cancel = new AbortController()
    let refusals = 0
    host.open = (peer, protocol, options) => {
      if (!protocol.includes('/secure/')) return open(peer, protocol, options)
      if (++refusals === 4) cancel.abort()
      return Promise.reject(new MeshError('ERR_UNSUPPORTED', `${peer} does not speak ${protocol}`))
    }
    await withHonestTraffic(sender.node, victim.node, async () => {
      const options = { encrypt: true, maxRetries: 1, retryStrategy: 'fixed', signal: cancel.signal } as const
      await assert.rejects(planner.send('bank', 'secret', options), { code: 'ERR_ABORTED' })
    })
    assert.deepEqual(got, [])
    assert.ok(events.all.every(({ kind }) => kind !== 'refused'))
  })
})
