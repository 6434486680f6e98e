import assert from 'node:assert/strict'
import type { Agent } from '../../src/agent/agent.ts'
import { Catalog } from '../../src/gateways/mcp/catalog/catalog.ts'
import { systemClock } from '../../src/system/clock.ts'
import { createMesh } from '../../src/testing/index.ts'

const never = { after: () => ({ cancel: () => {} }) } as unknown as typeof systemClock
const names = async (catalog: Catalog): Promise<string[]> => (await catalog.listTools()).tools.map(({ name }) => name)

describe("the catalogs of an MCP gateway's callers", () => {
  it('are one object if they are equal, and otherwise share only the tools that both callers may use', async () => {
    const authority = [
      { effect: 'allow', action: 'host', from: '*', to: '*' },
      { effect: 'allow', action: 'request', from: '*', to: 'store', type: 'read' },
      { effect: 'allow', action: 'request', from: 'admin', to: 'store' }
    ] as const
    await using mesh = await createMesh({ nodes: [{ authority }, {}], seed: 1 })
    await mesh.nodes[0]!.agent('store', { handle: { read: () => 1, write: () => 2 } })
    const open = async (name: string): Promise<Catalog> => {
      const agent = await mesh.nodes[1]!.agent(name)
      return new Catalog(() => agent, ['store'], never)
    }
    const [admin, ada, bob] = [await open('admin'), await open('ada'), await open('bob')]
    assert.deepEqual(await names(admin), ['store_read', 'store_write'])
    assert.deepEqual(await names(ada), ['store_read'])
    assert.equal(await ada.tool('store_write'), undefined)
    assert.equal(await ada.agents(), await bob.agents())
    assert.equal(await ada.tool('store_read'), await admin.tool('store_read'))
  })

  it('are refreshed at a change only for a listener, and for other callers at their next call', async () => {
    let [queries, description, changed] = [0, 'old', (): void => {}]
    let gate: Promise<void> | undefined
    const agent = {
      onDiscoveryChange: (listener: () => void) => (changed = listener),
      discover: async () => {
        queries++
        await gate
        return [{ name: 'a', tags: [], instances: 1, operations: [{ type: 'b', kind: 'request', description }] }]
      }
    } as unknown as Agent
    const catalog = new Catalog(() => agent, ['a'], { after: (_, run) => systemClock.after(1, run) })
    const described = async (): Promise<unknown> => (await catalog.tool('a_b'))?.definition.description
    assert.equal(await described(), 'old')
    description = 'new'
    changed()
    assert.equal(queries, 1)
    assert.deepEqual(await Promise.all([described(), described()]), ['new', 'new'])
    assert.equal(queries, 2)

    gate = new Promise(() => {})
    changed()
    assert.equal(await described(), 'new', 'a silent host does not block the call')

    gate = undefined
    description = 'newer'
    const notified = new Promise((resolve) => catalog.onChange(resolve))
    changed()
    assert.equal(await notified, 'tools')
  })
})
