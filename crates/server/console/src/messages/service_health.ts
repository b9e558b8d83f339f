// English and Chinese text of health check options and threshold protection.

export const SERVICE_HEALTH = {
  checkStatus: ["Expected status", "预期状态码"],
  invalidCheckStatus: ["Enter an HTTP status from 200 to 599.", "请输入 200 到 599 之间的 HTTP 状态码。"],
  checkTimeout: ["Timeout (ms)", "超时时间（毫秒）"],
  checkTimeoutHint: ["Applies separately to connecting and to the response.", "分别适用于建立连接和等待响应。"],
  invalidCheckTimeout: ["Enter a whole number from {min} to {max}.", "请输入 {min} 到 {max} 之间的整数。"],
  invalidCheckPath: ["Enter a URL-encoded path such as /health, without a host.", "请输入经过 URL 编码的路径，如 /health，不含主机名。"],
  checkIsShared: ["This changes the check of all instances in cluster {name}.", "这会更改集群 {name} 中所有实例的健康检查。"],
  checkWithin: ["Timeout {ms} ms", "超时 {ms} 毫秒"],
  checkStatusWithin: ["Status {status} within {ms} ms", "{ms} 毫秒内返回 {status}"],
  instanceNotChecked: ["Not checked", "未检查"],
  instanceProtected: ["Still served", "仍接收流量"],
  protectionOff: ["Off", "已关闭"],
  protectionOffHint: [
    "Protection is off, as with any negative value. To turn it on, enter a number from 0 to 1.",
    "阈值为负数时保护关闭。如需开启，请输入 0 到 1 之间的数字。",
  ],
  protectionOn: [
    "On. If the healthy fraction is {threshold} or less, clients also receive unhealthy instances.",
    "已开启。健康实例比例不高于 {threshold} 时，客户端也会收到不健康的实例。",
  ],
  protectionOnAtZero: [
    "On. If no instance is healthy, clients receive the unhealthy ones.",
    "已开启。没有健康实例时，客户端会收到不健康的实例。",
  ],
  protectionActiveInCluster: [
    "A cluster has reached the protection threshold. Clients that request only that cluster receive its unhealthy instances as healthy.",
    "某个集群已触发保护阈值。仅请求该集群的客户端会收到其中不健康的实例，且均标记为健康。",
  ],
  protectionTurnOff: ["To turn protection off, set the threshold to -1.", "如需关闭保护，请将阈值设为 -1。"],
} as const;
