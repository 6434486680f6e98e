/** Jobs of a Python worker that wait or are half undone. Its steps have stored Python's own types and an exception. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { NodeOptions } from '../../../src/index.ts'
import { freePort } from '../../../test/kit/free-port.ts'
import { packagePython } from '../../../test/kit/programs.ts'
import { until } from '../../../test/kit/until.ts'
import type { Recording } from '../recording.ts'

/** The job types of an async handler and of a plain one. */
export const TYPES = ['async', 'plain']

export function voterWithGateway(port: number): NodeOptions {
  return { controlPlane: { expect: 1 }, transports: { http2: { listen: `127.0.0.1:${port}` } } }
}

export interface Shop extends AsyncDisposable {
  /** The effects that the worker has printed for a job. Throws if it has exited. */
  effectsOf(id: string): string[]
}

/** Runs `shop.py` with the package of the source tree `root`. Disposal kills it. */
export function startShop(root: string, port: number, env: NodeJS.ProcessEnv = {}): Shop {
  const variables = { PYTHONPATH: join(root, 'python'), MESH_URL: `http://127.0.0.1:${port}`, MESH_TOKEN: '', ...env }
  const program = join(import.meta.dirname, 'shop.py')
  const child = spawn(packagePython(), ['-B', '-u', program], { env: { ...process.env, ...variables } })
  const closed = once(child, 'close')
  let [output, log] = ['', '']
  child.stdout.on('data', (chunk) => (output += chunk))
  child.stderr.on('data', (chunk) => (log += chunk))
  return {
    effectsOf(id) {
      assert.equal(child.exitCode, null, log)
      const lines = output.split('\n').slice(0, -1)
      return lines.map((line) => JSON.parse(line)).flatMap(({ job, what }) => (job === id ? [what] : []))
    },
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await closed
    }
  }
}

export async function record(recording: Recording): Promise<object> {
  const port = await freePort()
  const node = await recording.start(voterWithGateway(port))
  const front = await node.agent('front')
  await using shop = startShop(recording.root, port, { RECORDING: '1' })
  const begin = async (type: string, outcome: string): Promise<void> => {
    const id = `${type}-${outcome}`
    await front.send('shop', null, { durable: 'replicated', type, id, timeout: 60_000 })
    await until(`${id} to wait`, async () => {
      const job = await node.jobs.get('shop', id)
      return shop.effectsOf(id).includes('label') && job?.waitingFor?.notifications.includes('confirm') === true
    })
    if (outcome !== 'half-undone') return
    await node.jobs.notify('shop', id, 'confirm', false)
    await until(`the interruption of ${id}`, () => shop.effectsOf(id).includes('interrupted'))
  }
  for (const type of TYPES) {
    await Promise.all(['confirmed', 'declined', 'half-undone'].map((outcome) => begin(type, outcome)))
    if (type === TYPES[0]) await recording.snapshot()
  }
  await recording.flush()
  return {}
}
