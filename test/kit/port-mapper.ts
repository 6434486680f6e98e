import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { PortMapper } from '../../src/gateways/erlang/port-mapper.ts'
import { until } from './until.ts'

interface TestMapper extends AsyncDisposable {
  readonly port: number
  readonly env: { ERL_EPMD_PORT: string }
  /** Where the node of that name on this host listens. */
  portOf(name: string): Promise<number | undefined>
}

/** A port mapper (epmd) of a test's own, for nodes that are given `env`, so that tests beside each other never meet. */
export async function startPortMapper(): Promise<TestMapper> {
  for (;;) {
    // Below those that the system gives to connections, which would come and go on it.
    const port = 20_000 + Math.floor(Math.random() * 12_000)
    const child = spawn('epmd', ['-port', String(port), '-address', '127.0.0.1'], { stdio: 'ignore' })
    const exit = once(child, 'exit')
    const mapper = new PortMapper(port)
    const answers = () => mapper.names().then(Boolean, () => false)
    await until('the port mapper', async () => child.exitCode !== null || (await answers()))
    // Somebody else took the port meanwhile.
    if (child.exitCode !== null) continue
    return {
      port,
      env: { ERL_EPMD_PORT: String(port) },
      portOf: (name) => mapper.port('127.0.0.1', name),
      async [Symbol.asyncDispose]() {
        child.kill('SIGKILL')
        await exit
      }
    }
  }
}
