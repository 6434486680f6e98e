import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { ROOT } from '../kit/project.ts'

const GUARDS = { 'swarm-key': 'PHOENIX_PRIVATE_NETWORK', certificate: 'PHOENIX_SECURITY_CERTIFICATE_CA' }

const read = (name: string): string => readFileSync(join(ROOT, 'examples', 'deploy', name), 'utf8')
const drainSeconds = (args: string[]): number => Number.parseInt(args[args.indexOf('--drain-timeout') + 1]!, 10)

function variablesIn(text: string): Record<string, string> {
  return Object.fromEntries(Array.from(text.matchAll(/(PHOENIX_\w+)=(\S*)/g), ([, name, value]) => [name!, value!]))
}

/** `guard` is the variable that keeps strangers out. */
async function assertAccepted(args: string[], env: NodeJS.ProcessEnv, guard: string): Promise<void> {
  const { code, stdout, stderr } = await within([...args, '--print-config'], env)
  assert.deepEqual({ code, stderr }, { code: 0, stderr: '' })
  for (const name of [guard, ...Object.keys(env)]) assert.ok(stdout.includes(name), name)
}

describe('the deployment examples', () => {
  const dockerfile = read('Dockerfile')
  const stage = (name: string): string =>
    dockerfile.split(/^FROM \S+ AS /m).find((text) => text.startsWith(`${name}\n`))!
  const variablesOf = (target: string) => variablesIn(stage('base') + stage(target))

  for (const [target, guard] of Object.entries(GUARDS)) {
    it(`Dockerfile, ${target}: has valid settings, probes its own listener and needs its credentials`, async () => {
      const env = variablesOf(target)
      const args = JSON.parse(dockerfile.match(/^CMD (.*)/m)![1]!)
      await assertAccepted(args, env, guard)
      assert.ok(dockerfile.includes(`http://${env.PHOENIX_OBSERVABILITY_LISTEN}/healthz`))
      await using folder = await temporaryFolder()
      const missing = variablesIn(stage(target).replaceAll('/run/secrets', folder.path))
      const { stderr } = await within([...args, '--data', folder.path, '--listen', '127.0.0.1:0'], missing)
      assert.match(stderr, /ERR_CONFIG.*"key":"(privateNetwork|security\.certificate\.cert)"/)
    })
  }

  it('Dockerfile: the ticket image does not start without a ticket', async () => {
    const { stderr } = await within(['start', '--no-data'], variablesOf('ticket'))
    assert.match(stderr, /The ticket is empty/)
  })

  it('systemd unit: has valid settings and waits for the drain', async () => {
    const unit = read('phoenix.service')
    const args = unit.match(/^ExecStart=\S+ (.*)/m)![1]!.split(' ')
    await assertAccepted(args, variablesIn(unit), GUARDS['swarm-key'])
    assert.ok(Number(unit.match(/^TimeoutStopSec=(\d+)/m)![1]) > drainSeconds(args))
  })

  it('StatefulSet: has valid settings and matching ports, and waits for the drain', async () => {
    const pod = parseAllDocuments(read('statefulset.yaml')).at(-1)!.toJS().spec.template.spec
    const [container] = pod.containers
    const env = variablesOf('certificate')
    for (const { name, value = 'mesh-0' } of container.env) env[name] = value
    await assertAccepted(container.args, env, GUARDS.certificate)
    assert.equal(env.PHOENIX_PRIVATE_NETWORK, undefined)
    const [mesh, observability] = container.ports
    assert.ok(env.PHOENIX_LISTEN!.endsWith(`/${mesh.containerPort}`))
    assert.equal(env.PHOENIX_OBSERVABILITY_LISTEN, `0.0.0.0:${observability.containerPort}`)
    assert.ok(pod.terminationGracePeriodSeconds > drainSeconds(container.args))
  })

  it('StatefulSet: disruptions keep a majority of ready pods, and unready pods stay reachable', () => {
    const [service, budget, set] = parseAllDocuments(read('statefulset.yaml')).map((document) => document.toJS().spec)
    assert.deepEqual(budget.selector, set.selector)
    assert.ok(set.replicas - budget.maxUnavailable > set.replicas / 2)
    assert.equal(set.template.spec.containers[0].readinessProbe.httpGet.path, '/readyz')
    assert.deepEqual([service.publishNotReadyAddresses, set.podManagementPolicy], [true, 'Parallel'])
  })
})
