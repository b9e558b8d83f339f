// The displayed names of the actions in the audit log. Only the audit page needs them, so they are not
// in the language files, which every page loads.

import { language } from "../../i18n.ts";

const CHINESE = new Map([
  ["read", "读取"],
  ["write", "写入"],
  ["administer", "管理"],
  ["review", "审批"],
  ["masked read", "脱敏读取"],
  ["login", "登录"],
  ["logout", "退出登录"],
  ["login end", "终止登录"],
  ["start", "节点启动"],
  ["publish", "发布"],
  ["remove", "删除"],
  ["config reveal", "查看明文"],
  ["policy emergency", "紧急发布"],
  ["user add", "创建用户"],
  ["user password", "修改密码"],
  ["user disable", "禁用用户"],
  ["user enable", "启用用户"],
  ["user remove", "删除用户"],
  ["role bind", "绑定角色"],
  ["role unbind", "解绑角色"],
  ["role grant", "授予权限"],
  ["role revoke", "撤销权限"],
  ["token add", "创建令牌"],
  ["token revoke", "吊销令牌"],
  ["issuer add", "添加身份提供商"],
  ["issuer remove", "删除身份提供商"],
  ["auth mode", "切换鉴权模式"],
  ["auth rotate-keys", "轮换签名密钥"],
  ["access import", "导入用户和角色"],
  ["agent create", "创建 Agent"],
  ["agent update", "更新 Agent"],
  ["agent delete", "删除 Agent"],
  ["backup download", "下载备份"],
  ["backup run", "执行备份"],
  ["cache refresh", "刷新缓存"],
  ["capacity set", "设置容量"],
  ["client reconnect", "重连客户端"],
  ["cluster change", "变更集群成员"],
  ["cluster check", "检查集群"],
  ["cluster finish-upgrade", "完成升级"],
  ["cluster join", "加入集群"],
  ["cluster keep", "保留本节点数据"],
  ["cluster snapshot", "创建快照"],
  ["config clone", "克隆配置"],
  ["config export", "导出配置"],
  ["encryption rotate", "轮换加密密钥"],
  ["endpoint set", "设置端点"],
  ["endpoint delete", "删除端点"],
  ["instance register", "注册实例"],
  ["instance update", "更新实例"],
  ["instance health", "设置实例健康状态"],
  ["instance deregister", "注销实例"],
  ["log-level set", "设置日志级别"],
  ["mcp create", "创建 MCP 服务"],
  ["mcp update", "更新 MCP 服务"],
  ["mcp delete", "删除 MCP 服务"],
  ["namespace create", "创建命名空间"],
  ["namespace update", "更新命名空间"],
  ["namespace delete", "删除命名空间"],
  ["policy freeze", "封网"],
  ["policy unfreeze", "解除封网"],
  ["rollout create", "创建发布单"],
  ["rollout approve", "批准发布单"],
  ["rollout reject", "驳回发布单"],
  ["rollout pause", "暂停发布单"],
  ["rollout resume", "继续发布单"],
  ["rollout promote", "发布单全量发布"],
  ["rollout abort", "中止发布单"],
  ["rollout revert", "撤销发布单"],
  ["service create", "创建服务"],
  ["service update", "更新服务"],
  ["service delete", "删除服务"],
  ["switch set", "设置开关"],
  ["webhook set", "设置 Webhook"],
  ["webhook delete", "删除 Webhook"],
  ["webhook resume", "恢复 Webhook"],
  ["webhook rotate", "轮换 Webhook 密钥"],
  ["webhook skip", "跳过 Webhook 事件"],
  ["webhook test", "测试 Webhook"],
]);

/** Returns an action's name in the current language. The server's name is the English one. */
export const actionName = (action: string): string =>
  (language.value === "zh" ? CHINESE.get(action) : undefined) ?? action;

/**
 * Returns the server's filter for a name as the table shows it, or for a part of one. The server takes one filter, so
 * a part of several names works only if their actions have a word in common.
 */
export function actionFilter(text: string): string {
  const actions = [...CHINESE.keys()];
  const exact = actions.find((it) => actionName(it) === text);
  if (exact !== undefined || !/\p{Script=Han}/u.test(text)) return exact ?? text;
  const [first, ...others] = actions.filter((it) => actionName(it).includes(text));
  if (others.length === 0) return first ?? text;
  return first?.split(" ").find((word) => others.every((it) => it.split(" ").includes(word))) ?? text;
}
