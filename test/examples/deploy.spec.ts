import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'
import { within } from '../cli/phoenix.ts'
import { ROOT } from '../kit/project.ts'

const read = (name: string): string => readFileSync(join(ROOT, 'examples', 'deploy', name), 'utf8')
const drainSeconds = (args: string[]): number => Number.parseInt(args[args.indexOf('--drain-timeout') + 1]!, 10)

function variablesIn(text: string): Record<string, string> {
  return Object.fromEntries(Array.from(text.matchAll(/(PHOENIX_\w+)=(\S+)/g), ([, name, value]) => [name!, value!]))
}

async function assertAccepted(args: string[], env: NodeJS.ProcessEnv): Promise<void> {
  const { code, stdout, stderr } = await within([...args, '--print-config'], env)
  assert.deepEqual({ code, stderr }, { code: 0, stderr: '' })
  for (const name of ['PHOENIX_PRIVATE_NETWORK', ...Object.keys(env)]) assert.ok(stdout.includes(name), name)
}

describe('the deployment examples', () => {
  const dockerfile = read('Dockerfile')

  it('Dockerfile: has valid settings and probes its own listener', async () => {
    const env = variablesIn(dockerfile)
    await assertAccepted(JSON.parse(dockerfile.match(/^CMD (.*)/m)![1]!), env)
    assert.ok(dockerfile.includes(`http://${env.PHOENIX_OBSERVABILITY_LISTEN}/healthz`))
  })

  it('systemd unit: has valid settings and waits for the drain', async () => {
    const unit = read('phoenix.service')
    const args = unit.match(/^ExecStart=\S+ (.*)/m)![1]!.split(' ')
    await assertAccepted(args, variablesIn(unit))
    assert.ok(Number(unit.match(/^TimeoutStopSec=(\d+)/m)![1]) > drainSeconds(args))
  })

  it('StatefulSet: has valid settings and matching ports, and waits for the drain', async () => {
    const pod = parseAllDocuments(read('statefulset.yaml')).at(-1)!.toJS().spec.template.spec
    const [container] = pod.containers
    const env = variablesIn(dockerfile)
    for (const { name, value = 'mesh-0' } of container.env) env[name] = value
    await assertAccepted(container.args, env)
    const [mesh, observability] = container.ports
    assert.ok(env.PHOENIX_LISTEN!.endsWith(`/${mesh.containerPort}`))
    assert.equal(env.PHOENIX_OBSERVABILITY_LISTEN, `0.0.0.0:${observability.containerPort}`)
    assert.ok(pod.terminationGracePeriodSeconds > drainSeconds(container.args))
  })
})
