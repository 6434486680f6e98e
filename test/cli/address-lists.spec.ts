import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { readSettings } from '../../src/cli/settings/settings.ts'
import { createNode } from '../../src/index.ts'
import { type NodeConfig, resolveConfig } from '../../src/node/config/config.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'

async function fromFile(options: object): Promise<NodeConfig> {
  await using folder = await temporaryFolder()
  const config = join(folder.path, 'phoenix.yaml')
  await writeFile(config, JSON.stringify(options))
  return (await readSettings({ config }, {})).config
}

async function fromEachSource(key: string, text: string): Promise<NodeConfig[]> {
  return [
    (await readSettings({ [key]: [text] }, {})).config,
    (await readSettings({}, { [`PHOENIX_${key.toUpperCase()}`]: text })).config,
    await fromFile({ [key]: text }),
    resolveConfig({ [key]: key === 'bootstrap' ? text : [text] })
  ]
}

describe('comma-separated addresses', () => {
  it('work in flags, variables, the configuration file and options', async () => {
    const expected = ['/dns/a/tcp/1', '/dns/b/tcp/2', '/dns/c/tcp/80/ws']
    const texts = ['a:1,b:2,ws://c', ' /dns/a/tcp/1 , b:2,, ws://c,\r', ',a:1 /dns/b/tcp/2\nws://c']
    for (const key of ['listen', 'announce', 'bootstrap'] as const) {
      for (const text of texts)
        for (const config of await fromEachSource(key, text)) assert.deepEqual(config[key], expected)
      assert.deepEqual((await readSettings({ [key]: ['a:1,b:2', 'ws://c,'] }, {})).config[key], expected)
    }
    const { security } = await fromFile({ 'security.connections.deny': '10.0.0.0/8, ::1,' })
    assert.deepEqual(security.connections.deny, ['10.0.0.0/8', '::1'])
  })

  it('leave the path of a bootstrap file whole', async () => {
    for (const path of ['peers,old.txt', '/srv/Acme, Inc/peers', './a:1,b:2']) {
      for (const config of await fromEachSource('bootstrap', path)) assert.equal(config.bootstrapFile, path)
    }
  })

  it('name the invalid item, and refuse a blank one', async () => {
    await assert.rejects(readSettings({ bootstrap: ['a:1,b,c:3'] }, {}), /bootstrap\[1\] must .*from --bootstrap/)
    await assert.rejects(readSettings({}, { PHOENIX_BOOTSTRAP: 'a,/dns/b/tcp/2' }), /bootstrap\[0\] must/)
    assert.throws(() => resolveConfig({ bootstrap: [''] }), { code: 'ERR_CONFIG' })
  })

  it('let a command join while the first address is down [slow]', async () => {
    await using node = await createNode({ name: 'second' })
    const main = fileURLToPath(bundled(new URL('../../src/cli/main.ts', import.meta.url)))
    const list = `127.0.0.1:${await freePort()}, ${node.multiaddrs[0]},`
    assert.match((await promisify(execFile)(process.execPath, [main, 'peers', '--bootstrap', list])).stdout, /second/)
  })
})
