import { openSession } from '../../src/cli/session.ts'
import { type Dashboard, startDashboard } from '../../src/dashboard/server.ts'

/** Does in this process what `phoenix dashboard --bootstrap …` does. */
export function serveDashboard(bootstrap: string[]): Promise<Dashboard> {
  const { env, stdin, stdout, stderr } = process
  const cli = { env, stdin, stdout, stderr, signal: new AbortController().signal }
  return startDashboard({ host: '127.0.0.1', port: 0, connect: () => openSession(cli, { bootstrap }) })
}
