/** Starts a private epmd for nodes that are given its `env`, which isolates parallel tests. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { PortMapper } from '../../src/gateways/erlang/port-mapper.ts'
import { until } from './until.ts'

interface TestMapper extends AsyncDisposable {
  readonly port: number
  readonly env: { ERL_EPMD_PORT: string }
  /** The port of a registered node. */
  portOf(name: string): Promise<number | undefined>
}

/** A random port is rarely taken, so this many exits in a row have another cause. */
const MAX_ATTEMPTS = 10

export async function startPortMapper(): Promise<TestMapper> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    // Stay below the ephemeral range, which outgoing connections use.
    const port = 20_000 + Math.floor(Math.random() * 12_000)
    const child = spawn('epmd', ['-port', String(port), '-address', '127.0.0.1'], { stdio: 'ignore' })
    await once(child, 'spawn')
    const exit = once(child, 'exit')
    const stop = async (): Promise<void> => {
      child.kill('SIGKILL')
      await exit
    }
    const hasExited = (): boolean => child.exitCode !== null || child.signalCode !== null
    const mapper = new PortMapper(port)
    const answers = () => mapper.names().then(Boolean, () => false)
    await until('the port mapper', async () => hasExited() || (await answers())).catch(async (error: unknown) => {
      await stop()
      throw error
    })
    // Another process has taken the port.
    if (hasExited()) continue
    return {
      port,
      env: { ERL_EPMD_PORT: String(port) },
      portOf: (name) => mapper.port('127.0.0.1', name),
      [Symbol.asyncDispose]: stop
    }
  }
  throw new Error(`epmd exited at once on ${MAX_ATTEMPTS} different ports. Run "epmd -d" to see why.`)
}
