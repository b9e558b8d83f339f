// English and Chinese text of the cluster and namespace pages.

export const CLUSTER = {
  role: ["Role", "角色"],
  leader: ["leader", "领导者"],
  follower: ["follower", "跟随者"],
  learner: ["learner", "学习者"],
  reachable: ["reachable", "可达"],
  unreachable: ["unreachable", "不可达"],
  behind: ["Behind", "落后"],
  entries: ["{n} entries", "{n} 条"],
  release: ["Release", "版本"],
  connections: ["Connections", "连接数"],
  makeLeader: ["Make leader", "设为领导者"],
  makeLeaderDetail: ["{name} leads the cluster. Writes wait for a moment.", "{name} 将成为领导者。写入会短暂等待。"],
  handedOver: ["{name} leads.", "{name} 已成为领导者。"],
  thisNode: ["this node", "本节点"],
  revision: ["Revision", "修订号"],
  nodes: ["Nodes", "节点"],
  healthyInstances: ["Healthy instances", "健康实例"],
  noLeader: ["There is no leader: nothing can be written.", "没有领导者：无法写入。"],
  problems: ["To be looked at", "需要处理"],

  newNamespace: ["New namespace", "新建命名空间"],
  namespaceId: ["Id", "ID"],
  idHint: ["letters, digits, - and _; empty for a made-up one", "字母、数字、- 和 _；留空则自动生成"],
  rename: ["Rename", "重命名"],
  removeNamespace: ["Delete the namespace {name}?", "删除命名空间 {name}？"],
  removeEmpty: ["It holds no configurations.", "其中没有配置。"],
  removeStopped: [
    "Somebody has changed something in it meanwhile, which was not deleted: look at it again.",
    "期间有人修改了其中的内容，该内容未被删除，请重新查看。",
  ],
  removeServices: [
    "Services that are registered there: {n}. They stay for as long as their instances do.",
    "其中已注册的服务：{n}。只要实例仍在，服务就会保留。",
  ],
  removeFull: [
    "Configurations that are deleted with it: {n}. Write {id} to confirm.",
    "其中的 {n} 个配置会一并删除。请输入 {id} 确认。",
  ],
} as const;
