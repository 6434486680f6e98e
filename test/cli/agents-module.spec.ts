import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { registerAgents } from '../../src/cli/agents-module.ts'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { Phoenix } from './phoenix.ts'

const CONTRACT = `import { defineAgent } from '${import.meta.resolve('../../src/index.ts')}'
  export const typed = defineAgent({ name: 'one', requests: { ask: {} } })`

const MODULES: Record<string, string> = {
  'contract.mjs': `${CONTRACT}
    export const two = { receive: () => {} }
    export default (node) => node.agent(typed, { handle: { ask: () => 1 } })`,
  'named.mjs': `export const one = { handle: { ask: () => 1 }, maxQueue: { messages: 5_000 } }
    export const two = { receive: () => {} }`,
  'default.mjs': 'export default { one: { handle: { ask: () => 1 } }, two: { receive: () => {} } }',
  'common.cjs': 'module.exports = { one: { handle: { ask: () => 1 } }, two: { receive: () => {} } }',
  'program.mjs': `export const one = { handle: { ask: () => 1 } }
    export default async (node) => { await node.agent('two') }`
}

describe('an agents module', () => {
  for (const [name, text] of Object.entries(MODULES)) {
    it(`registers exports by name: ${name}`, async () => {
      await using folder = await temporaryFolder()
      await writeFile(join(folder.path, name), text)
      await using node = await createNode()
      const { running } = await registerAgents(node, join(folder.path, name))
      await running
      assert.deepEqual(
        node
          .agents()
          .map((agent) => agent.name)
          .sort(),
        ['one', 'two']
      )
      const caller = await node.agent('caller')
      assert.equal((await caller.request('one', 1, { type: 'ask' })).data, 1)
    })
  }

  it('stops on SIGTERM while an agent waits for the voters, and writes nothing with --no-data [slow]', async () => {
    await using folder = await temporaryFolder()
    await using data = await temporaryFolder()
    await using voter = await createNode({ dataDir: data.path, controlPlane: { expect: 3 } })
    await writeFile(join(folder.path, 'agents.mjs'), 'export const chat = { coordinated: true, receive: () => {} }')
    const args = ['start', '--no-data', '--agents', 'agents.mjs', '--bootstrap', String(voter.multiaddrs[0])]
    const worker = new Phoenix(args, { cwd: folder.path })
    try {
      await worker.printed(/1 of 3 founders seen/)
    } finally {
      await worker.stop('SIGTERM')
    }
    assert.equal((await worker.ended).code, 0)
    assert.deepEqual(await readdir(folder.path), ['agents.mjs'])
  })

  for (const hasHandle of [false, true]) {
    it(`${hasHandle ? 'with' : 'without'} an open handle ends ${hasHandle ? 'by force' : 'by itself'} [slow]`, async () => {
      await using folder = await temporaryFolder()
      const text = `process.once('beforeExit', () => console.log('idle'))
        ${hasHandle ? 'setInterval(() => {}, 1_000)' : ''}
        export default () => console.log('loaded')`
      await writeFile(join(folder.path, 'agents.mjs'), text)
      const node = new Phoenix(['start', '--no-data', '--agents', 'agents.mjs'], { cwd: folder.path })
      await node.printed(/loaded/).finally(() => node.stop('SIGTERM'))
      const { code, stdout } = await node.ended
      assert.deepEqual([code, stdout.includes('idle')], [0, !hasHandle])
    })
  }

  it('rejects and names an export that is not an agent', async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode()
    for (const [text, message] of [
      ['export const helper = () => 1', /its export helper must be an object/],
      [CONTRACT, /its export typed is a contract without handlers/],
      ['export default 5', /its default export must be a function/],
      ['export const one = { receive: () => {}, reseive: 1 }', /reseive/]
    ] as const) {
      const path = join(folder.path, `${text.length}.mjs`)
      await writeFile(path, text)
      await assert.rejects(registerAgents(node, path), { code: 'ERR_CONFIG', message })
    }
  })
})
