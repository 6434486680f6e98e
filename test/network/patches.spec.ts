import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { mock } from 'node:test'
import { promisify } from 'node:util'
import { KAD_PROTOCOL } from '../../protocols/directory/constants.ts'
import { createNode } from '../../src/index.ts'
import { guardGossip } from '../../src/network/patches/gossip-guard.ts'
import { watchStreams } from '../../src/network/patches/stream-guard.ts'
import { LIBRARY } from '../kit/entry-points.ts'

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

describe('libp2p patches', () => {
  it('apply to packages that are pinned to the installed version', () => {
    const manifest = JSON.parse(read('package.json'))
    const dependencies = { ...manifest.dependencies, ...manifest.devDependencies }
    const names = read('src/network/patches/README.md').match(/(?<=`)(libp2p|@[\w/-]+)(?=`)/g)
    assert.ok(names)
    for (const name of names)
      assert.equal(dependencies[name], JSON.parse(read(`node_modules/${name}/package.json`)).version, name)
  })

  it('fail if the gossipsub guard cannot attach', () => {
    assert.throws(() => guardGossip({} as never, {} as never), {
      code: 'ERR_UNSUPPORTED',
      message: /@libp2p\/gossipsub/
    })
  })

  it('fail the start if the DHT handler is not rate-limited', async () => {
    const replacer = ({ registrar }: { registrar: { getHandler(protocol: string): object } }) => {
      const getHandler = registrar.getHandler.bind(registrar)
      registrar.getHandler = (protocol) => (protocol === KAD_PROTOCOL ? { handler() {} } : getHandler(protocol))
      return {}
    }
    await assert.rejects(createNode({ libp2p: { services: { replacer } } }), {
      code: 'ERR_UNSUPPORTED',
      message: /DHT rate limit/
    })
  })

  it('release the port if a service fails while the listener is binding [slow]', async () => {
    const program = `
      const { createNode } = await import('${LIBRARY}')
      const failing = () => ({ start() {}, stop() {}, afterStart: () => Promise.reject(new Error('no')) })
      await createNode({ libp2p: { services: { failing } } }).catch(() => console.log('failed'))`
    // The process exits only if nothing is listening.
    const args = ['--input-type=module', '-e', program]
    assert.equal((await promisify(execFile)(process.execPath, args, { timeout: 50_000 })).stdout, 'failed\n')
  })

  it('refuse and report a connection whose streams cannot be counted', () => {
    const libp2p = new EventTarget()
    const [abort, refused] = [mock.fn(), mock.fn()]
    watchStreams(libp2p as never, () => {}, refused)
    libp2p.dispatchEvent(new CustomEvent('connection:open', { detail: { remotePeer: 'peer', abort } }))
    assert.equal(abort.mock.callCount(), 1)
    assert.match(String(refused.mock.calls[0]?.arguments[1]), /stream rate limit/)
  })

  it("need QUIC's native binary only when QUIC is enabled [slow]", async () => {
    const program = `
      process.dlopen = () => { throw new Error('no native code') }
      const { createNode } = await import('${LIBRARY}')
      await (await createNode()).stop()
      await createNode({ transports: { quic: true } }).catch((error) => console.log(error.code, error.message))`
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
    assert.match(stdout, /^ERR_CONFIG transports\.quic needs the native binary/)
  })
})
