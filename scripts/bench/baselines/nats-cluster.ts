/** Starts a JetStream cluster of three `nats-server` processes on loopback. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePort, missingPrograms, type RunningBroker, reach, startBroker } from './broker.ts'

const COMMAND = 'nats-server'

/** Names what is missing for a server that syncs before it acknowledges. `sync_interval` exists since version 2.10. */
export function missingForSync(): string | undefined {
  const missing = missingPrograms(COMMAND)
  if (missing !== undefined) return missing
  const [, major, minor] = /(\d+)\.(\d+)\./.exec(execFileSync(COMMAND, ['--version'], { encoding: 'utf8' })) ?? []
  return Number(major) > 2 || Number(minor) >= 10 ? undefined : `${COMMAND} 2.10`
}

/** Each server's name is its client port. For `sync`, see `missingForSync()`. */
export async function startNatsCluster(options: { sync: boolean }): Promise<RunningBroker[]> {
  const routePorts = [await freePort(), await freePort(), await freePort()]
  const routes = JSON.stringify(routePorts.map((port) => `nats://127.0.0.1:${port}`))
  const sync = options.sync ? ', sync_interval: always' : ''
  const servers: RunningBroker[] = []
  for (const routePort of routePorts) {
    const args = (port: number, path: string): string[] => {
      const lines = [
        `server_name: "${port}"`,
        `listen: "127.0.0.1:${port}"`,
        `jetstream { store_dir: "${path}"${sync} }`,
        `cluster { name: bench, listen: "127.0.0.1:${routePort}", routes: ${routes} }`
      ]
      const file = join(path, 'nats.conf')
      writeFileSync(file, `${lines.join('\n')}\n`)
      return ['-c', file]
    }
    servers.push(await startBroker({ command: COMMAND, args }))
  }
  for (const { port } of servers) (await reach(port)).destroy()
  return servers
}
