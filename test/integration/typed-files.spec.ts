import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { makeSwarmKey } from '../../src/network/private-network.ts'
import { isSecret } from '../../src/node/config/config.ts'
import { issueRoles } from '../kit/roles.ts'

const FILES: Record<string, (text: string) => string | Buffer> = {
  'a byte order mark': (text) => `\uFEFF${text}`,
  'padded lines': (text) => text.replaceAll('\n', `${' '.repeat(120)}\r\n`),
  'indentation and empty lines': (text) => `\n${text}`.replaceAll('\n', '\n\n  '),
  'UTF-16': (text) => Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, 'utf16le'),
  'big-endian UTF-16': (text) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()
}
const VALUES: Record<string, (text: string) => string> = {
  'a byte order mark and spaces for line breaks': (text) => `\uFEFF ${text.replaceAll('\n', ' ')}`,
  'quotes and escaped line breaks': (text) => JSON.stringify(text)
}

describe('a node joins with keys and certificates [slow]', () => {
  const swarmKey = makeSwarmKey()

  async function joins(give: (text: string, path: string) => Promise<string>, hasFiles: boolean): Promise<void> {
    await using issuer = await issueRoles(['member'], [])
    await using seed = await createNode({ ...issuer.as('member'), privateNetwork: swarmKey })
    const typed = (name: string, text: string) => give(text, join(issuer.path, `typed-${name}`))
    const pem = async (name: string) => typed(name, await readFile(join(issuer.path, name), 'utf8'))
    await using node = await createNode({
      privateNetwork: await typed('swarm.key', swarmKey),
      security: {
        certificate: { cert: await pem('member.crt'), key: await pem('member.key'), ca: await pem('ca.crt') }
      },
      bootstrap: hasFiles ? await typed('peers.txt', `${seed.multiaddrs[0]}\n`) : seed.multiaddrs,
      ...(hasFiles && { authority: await typed('rules.yaml', 'rules: []\n') })
    })
    await node.ready()
  }

  for (const [name, change] of Object.entries(FILES)) {
    it(`from files with ${name}`, () =>
      joins((text, path) => writeFile(path, change(text), { mode: 0o600 }).then(() => path), true))
  }

  for (const [name, change] of Object.entries(VALUES)) {
    it(`from values with ${name}, which stay secret`, async () => {
      await joins(async (text) => change(text), false)
      assert.ok(isSecret('privateNetwork', change(swarmKey)))
    })
  }
})
