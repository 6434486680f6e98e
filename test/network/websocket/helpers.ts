import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { mock } from 'node:test'
import tls from 'node:tls'
import type { Node } from '../../../src/index.ts'

export const WS = ['/ip4/127.0.0.1/tcp/0/ws']

export const portOf = (address: unknown): number => Number(String(address).split('/')[4])

/** Starts each test of the suite without proxy variables, and restores them and all mocks afterwards. */
export function isolateProxySettings(): void {
  const current = () => Object.entries(process.env).filter(([name]) => /^(https?|no)_proxy$/i.test(name))
  const saved = Object.fromEntries(current())
  const clear = (): void => {
    for (const [name] of current()) delete process.env[name]
  }
  beforeEach(clear)
  afterEach(() => {
    clear()
    Object.assign(process.env, saved)
    mock.restoreAll()
  })
}

/** Stands in for NODE_EXTRA_CA_CERTS, which Node.js reads only at start-up. */
export function trust(caFile: string): void {
  const { connect } = tls
  mock.method(tls, 'connect', (options: tls.ConnectionOptions) => connect({ ...options, ca: readFileSync(caFile) }))
}

/** Sends incompressible data from one node to the other and back. */
export async function assertEchoes(from: Node, to: Node, bytes = 100): Promise<void> {
  const name = `echo-${randomBytes(4).toString('hex')}`
  await to.agent(name, { handle: { echo: ({ data }) => data } })
  const caller = await from.agent(`${name}-caller`)
  const sent = randomBytes(bytes)
  const { data } = await caller.request(name, sent, { type: 'echo', timeout: 50_000 })
  assert.ok(sent.equals(data as Uint8Array))
}
