/** Peer: DBOS on one local PostgreSQL, without TLS. Workflows start in the caller's process, without a queue. */
import { DBOS } from '@dbos-inc/dbos-sdk'
import { Pool } from 'pg'
import { startPostgres } from '../baselines/postgres.ts'
import type { Solo } from '../harness/types.ts'
import { StepLoad } from '../workloads/steps.ts'

/** The fastest size on two cores. A larger pool may be faster on more. */
const POOL_SIZE = Number(process.env['BENCH_DBOS_POOL'] ?? 20)
/** An autovacuum worker may exit before its CPU time is read. */
const PROCESSES = "SELECT pid FROM pg_stat_activity WHERE backend_type <> 'autovacuum worker'"

export const solo: Solo = async (job, schedule) => {
  await using server = await startPostgres()
  const systemDatabaseUrl = server.url
  const pool = new Pool({ connectionString: systemDatabaseUrl, max: POOL_SIZE, idleTimeoutMillis: 0 })
  const load = new StepLoad(job)
  const handler = (steps: number) => load.handle(steps, (name, fn) => DBOS.runStep(fn, { name }))
  const run = DBOS.registerWorkflow(handler, { name: 'job' })
  DBOS.setConfig({ name: 'bench', systemDatabaseUrl, systemDatabasePool: pool, logLevel: 'error' })
  try {
    await DBOS.launch()
    const pids = async () => (await pool.query(PROCESSES)).rows.map(({ pid }: { pid: number }) => pid)
    return await load.measure({ run, pids }, schedule)
  } finally {
    await DBOS.shutdown({ deregister: true })
    await pool.end()
  }
}
