// Lists the docker commands that run against a real Swarm and against davit, with the files that they read.

/** `differs` is the subject in the manual's table of differences, if davit's output is not the same. */
export type Step = { readonly command: string; readonly differs?: string };

const FAST = "--quiet --no-resolve-image --update-monitor 1s --stop-signal SIGKILL";
const RUNNING = "--filter desired-state=running";
const NO_IMAGE_LOOKUP = "--resolve-image never";

export function scriptFiles(image: string): Readonly<Record<string, string>> {
  const deploy = { endpoint_mode: "dnsrr", update_config: { monitor: "1s" } };
  const web = { image: `${image}:v1`, stop_signal: "SIGKILL", secrets: ["key"], configs: ["page"], deploy };
  const agent = { image: `${image}:v1`, stop_signal: "SIGKILL", deploy: { ...deploy, mode: "global" } };
  const stack = (services: object, key = "./key"): string =>
    JSON.stringify({
      version: "3.8",
      services,
      secrets: { key: { file: key } },
      configs: { page: { file: "./page" } },
    });
  return {
    key: "one",
    "new-key": "two",
    page: "hello",
    "stack.yml": stack({ web, agent }),
    "smaller.yml": stack({ web }),
    "new-key.yml": stack({ web }, "./new-key"),
  };
}

export function scriptSteps(image: string): readonly Step[] {
  return [...nodeSteps(), ...objectSteps(), ...serviceSteps(image), ...modeSteps(image), ...stackSteps()].map((step) =>
    typeof step === "string" ? { command: step } : step,
  );
}

type Steps = readonly (string | Step)[];

function nodeSteps(): Steps {
  return [
    "node promote n1",
    "info --format '{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}} {{.Swarm.Nodes}} {{.Swarm.Managers}}'",
    { command: "version --format '{{.Server.APIVersion}}'", differs: "`info`, `version`" },
    { command: "node ls", differs: "`node ls`" },
    "node ls --filter role=worker",
    "node update --label-add zone=a n2",
    "node inspect n2 --format '{{.Spec.Labels}} {{.Spec.Role}} {{.Status.State}} {{.Status.Addr}}'",
    "node inspect self --format '{{.Description.Hostname}} {{.Description.Platform.OS}}'",
    "node update --availability pause n2",
    "node ls --format '{{.Hostname}} {{.Availability}}'",
    "node update --availability active n2",
    "node rm n2",
    "node inspect nowhere",
  ];
}

function objectSteps(): Steps {
  return [
    "secret create --label a=b token key",
    "secret create token key",
    "secret ls",
    "secret inspect --pretty token",
    "config create site page",
    "config ls",
    "config inspect --pretty site",
    "network create -d overlay --label a=b front",
    "network create -d overlay front",
    "network ls --filter label=a=b",
    { command: "network ls --format '{{.Name}}'", differs: "`network ls`" },
    "network inspect front --format '{{.Name}} {{.Driver}} {{.Scope}} {{.Internal}} {{.Labels}}'",
  ];
}

function serviceSteps(image: string): Steps {
  const objects = "--secret token --config site --network front --endpoint-mode dnsrr";
  const settings = "--env A=1 --label x=y --limit-memory 64M --constraint node.labels.zone==a --update-parallelism 0";
  const spec = ".Spec.TaskTemplate.ContainerSpec";
  return [
    `service create ${FAST} --name web --replicas 2 ${objects} ${settings} ${image}:v1`,
    `service create ${FAST} --name web ${image}:v1`,
    "service ls",
    "service ps web",
    "node ps n2",
    `service inspect web --format '{{.Spec.Labels}} {{${spec}.Env}} {{json ${spec}.Secrets}}'`,
    "service inspect --pretty web",
    "service logs web | grep starting | cut -d ' ' -f 1 | sort",
    "service scale --detach web=3",
    "service update --quiet --env-add B=2 --label-rm x web",
    `service update --quiet --no-resolve-image --image ${image}:v2 web`,
    `service ps web ${RUNNING}`,
    "service rollback --quiet web",
    `service inspect web --format '{{${spec}.Image}} {{${spec}.Env}} {{.Spec.Labels}}'`,
    "service update --quiet --force web",
    "service ls --filter name=we --format '{{.Name}} {{.Replicas}}'",
    `service update --quiet --no-resolve-image --image ${image}:missing web`,
    "service inspect web --format '{{.UpdateStatus.State}}'",
    "secret rm token",
    "config rm site",
    "network rm front",
    "service rm web",
    "service rm web",
    "service inspect web",
    "secret rm token",
    "config rm site",
  ];
}

function modeSteps(image: string): Steps {
  const hostPort = "--publish mode=host,published=18080,target=8080";
  return [
    `service create ${FAST} --name all --mode global ${hostPort} ${image}:v1`,
    {
      command: "service ps all --format '{{.Name}} {{.Node}} {{.DesiredState}} {{.Ports}}' | sort -k 2",
      differs: "ports in mode `host`",
    },
    "service scale all=2",
    `service create --quiet --no-resolve-image --name seed --mode replicated-job --replicas 2 ${image}:v1 echo done`,
    "service logs --raw seed",
    `service create --quiet --no-resolve-image --name sweep --mode global-job ${image}:v1 true`,
    "service ls --format '{{.Name}} {{.Mode}} {{.Replicas}}'",
    `service create --detach ${FAST} --name waits --constraint node.labels.zone==b ${image}:v1 && sleep 3`,
    { command: "service ps waits --no-trunc --format '{{.Error}}'", differs: "errors of tasks" },
    "service rm all seed sweep waits",
  ];
}

function stackSteps(): Steps {
  return [
    `stack deploy ${NO_IMAGE_LOOKUP} -c stack.yml shop | sort`,
    "service update --quiet --label-add a=b shop_web",
    "service update --quiet --label-add a=b shop_agent",
    "stack ls",
    "stack services shop",
    `stack ps shop ${RUNNING} --format '{{.Name}} {{.Image}} {{.DesiredState}}' | sort`,
    `stack deploy ${NO_IMAGE_LOOKUP} --prune -c smaller.yml shop`,
    { command: `stack deploy ${NO_IMAGE_LOOKUP} -c new-key.yml shop`, differs: "changed secret or config" },
    "events --since 10m --until 0s --filter type=config --format '{{.Action}} {{.Actor.Attributes.name}}' | grep site",
    "stack rm shop",
    "stack services shop",
  ];
}
