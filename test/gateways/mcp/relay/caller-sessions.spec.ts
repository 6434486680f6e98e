import assert from 'node:assert/strict'
import type { Clock } from '../../../../src/base/ports.ts'
import { CallerSessions } from '../../../../src/gateways/mcp/relay/caller-sessions.ts'
import type { HostedSession } from '../../../../src/gateways/mcp/relay/hosted-session.ts'
import type { RelayedCall } from '../../../../src/gateways/mcp/relay/relayed-call.ts'

describe('the MCP sessions of clients on a full host', () => {
  it('are evicted from the caller that has the most, however long the others have been idle', async () => {
    let now = 0
    let clients = 0
    const evicted: string[] = []
    const session = { connect: async () => {}, upstream: { lost: new Promise(() => {}), close: async () => {} } }
    const sessions = new CallerSessions({
      name: 's',
      clock: { monotonic: () => now, after: () => ({ cancel() {} }) } as unknown as Clock,
      server: { url: 'http://127.0.0.1/mcp', sessions: 'per-client', maxSessions: 4 },
      create: () => session as unknown as HostedSession,
      onEnded: (caller) => evicted.push(caller)
    })
    async function open(...callers: string[]): Promise<void> {
      for (const caller of callers) {
        using _ = await sessions.lease({ caller, client: String(++clients) } as RelayedCall)
        now += 61_000
      }
    }
    await open('bob', 'ada', 'ada', 'ada', 'ada', 'ada')
    assert.deepEqual(evicted.splice(0), ['ada', 'ada'])
    await open('bob', 'bob')
    assert.deepEqual(evicted, ['ada', 'bob'])
  })
})
