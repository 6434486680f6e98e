import assert from 'node:assert/strict'
import { EventHub } from '../../../src/base/event-hub.ts'
import { PresenceCache } from '../../../src/gateways/erlang/presence-cache.ts'
import { systemClock as clock } from '../../../src/system/clock.ts'
import { until } from '../../kit/until.ts'

describe('PresenceCache', () => {
  it('reports every name when many agents leave at once', async () => {
    const names = new Set(Array.from({ length: 2_000 }, (_, i) => `agent-${i}`))
    const hub = new EventHub<{ at: number; kind: 'agent-down'; name: string; instance: string; peer: string }>()
    const gone: string[] = []
    const inside = {
      clock,
      changes: (signal: AbortSignal) => hub.read(signal),
      *agents(name?: string) {
        for (const known of name === undefined ? names : names.has(name) ? [name] : []) yield { name: known } as never
      }
    }
    const presence = new PresenceCache(inside, (name) => gone.push(name))
    const stopped = new AbortController()
    void presence.follow(stopped.signal)
    for (const name of names) assert.ok(presence.has(name))
    const [staying, ...going] = names
    for (const name of going) names.delete(name)
    for (const name of going) hub.emit({ at: 0, kind: 'agent-down', name, instance: '1', peer: 'p' })
    await until('all departures to be reported', () => gone.length === going.length)
    assert.ok(presence.has(staying!))
    assert.ok(!presence.has(going[0]!))
    stopped.abort()
  })
})
